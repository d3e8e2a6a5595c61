/** Waits and timeouts that follow an abort signal. */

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

/** A signal for one request, which aborts with its parent or when its timer ends. */
export class Watchdog {
  readonly #controller = new AbortController();
  readonly #parent: AbortSignal | undefined;
  readonly abort = () => this.#controller.abort(this.#parent?.reason);
  readonly signal: AbortSignal = this.#controller.signal;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(parent: AbortSignal | undefined) {
    this.#parent = parent;
    if (parent?.aborted) this.abort();
    parent?.addEventListener("abort", this.abort);
  }

  /** Starts the timer again, or with `Infinity` stops it. */
  set(ms: number): void {
    clearTimeout(this.#timer);
    if (ms === Infinity) return;
    const expire = () => this.#controller.abort(new DOMException(`timed out after ${ms} ms`, "TimeoutError"));
    this.#timer = setTimeout(expire, ms);
  }

  dispose(): void {
    clearTimeout(this.#timer);
    this.#parent?.removeEventListener("abort", this.abort);
  }
}
