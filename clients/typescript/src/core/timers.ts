/** Waits and timeouts that follow an abort signal. */

const TIMER_MS_MAX = 2 ** 31 - 1;

/** Resolves after the time, or as soon as the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", finish);
  });
}

/** As `setTimeout`, which would take a time of over 24 days for 1 ms. Returns the function that clears it. */
export function setLongTimeout(callback: () => void, ms: number): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (restMs: number) => {
    const next = restMs > TIMER_MS_MAX ? () => wait(restMs - TIMER_MS_MAX) : callback;
    timer = setTimeout(next, Math.min(restMs, TIMER_MS_MAX));
  };
  wait(ms);
  return () => clearTimeout(timer);
}

/** Ends one request, if a signal aborts or a timer ends. An `AbortController` for each would cost more. */
export class Watchdog {
  readonly #signal: AbortSignal | undefined;
  readonly abort = () => this.#end(new DOMException("the request was aborted", "AbortError"));
  #reason: Error | undefined;
  #cancel: ((reason: Error) => void) | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(signal: AbortSignal | undefined) {
    this.#signal = signal;
    if (signal?.aborted) this.abort();
    signal?.addEventListener("abort", this.abort);
  }

  /** Takes the function that ends the request. */
  watch(cancel: (reason: Error) => void): void {
    this.#cancel = cancel;
    if (this.#reason) cancel(this.#reason);
  }

  /** Starts the timer again, or with `Infinity` stops it. */
  set(ms: number): void {
    clearTimeout(this.#timer);
    if (ms === Infinity) return;
    this.#timer = setTimeout(
      () => this.#end(new DOMException(`timed out after ${ms} ms`, "TimeoutError")),
      ms,
    );
  }

  dispose(): void {
    clearTimeout(this.#timer);
    this.#signal?.removeEventListener("abort", this.abort);
  }

  #end(reason: Error): void {
    this.#reason ??= reason;
    this.#cancel?.(this.#reason);
  }
}
