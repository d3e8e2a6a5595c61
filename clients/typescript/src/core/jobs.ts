/**
 * Follows a long call that a node runs as a job, so that no timeout of a proxy ends it.
 *
 * Only that node knows the job. Polls therefore go to the URL that has taken the call, and are repeated
 * soon if a load balancer passes one to another node.
 */

import { AuthenticationError, ChrononError, NotFoundError, UnavailableError } from "../errors.js";
import { about, type Check } from "./answers.js";
import type { Cluster } from "./attempts.js";
import { path } from "./encode.js";
import { fromProblem, type Problem } from "./problems.js";
import { sleep } from "./timers.js";

/** Sends a request once, to the URL that has started the job. */
type Attempt = (call: {
  method: string;
  path: string;
  timeoutMsMax: number;
  isOwn: Check;
  signal?: AbortSignal;
}) => Promise<unknown>;

interface Status {
  state: string;
  result: unknown;
}

const PAUSE_MS_FIRST = 5;
const PAUSE_MS_MAX = 1000;
const RETRY_PAUSE_MS = 50;
const PATIENCE_MS_MIN = 10_000;
const CANCEL_MS_MAX = 2000;

/** A job that has started. */
export class Job {
  readonly #id: string;
  readonly #attempt: Attempt;
  readonly #cluster: Cluster;

  constructor(id: string, attempt: Attempt, cluster: Cluster) {
    this.#id = id;
    this.#attempt = attempt;
    this.#cluster = cluster;
  }

  /** Returns the call's answer, or throws its error. The signal stops the job. */
  async result(signal?: AbortSignal): Promise<unknown> {
    let status: Status;
    try {
      status = await this.#awaitEnd(signal);
    } catch (error) {
      if (signal?.aborted) await this.#cancel();
      throw error instanceof ChrononError ? this.#lost(error) : error;
    }
    if (status.state === "succeeded") return status.result;
    if (status.state === "failed") throw fromProblem(status.result as Problem);
    const message = `job ${this.#id} was cancelled; what it has done stays done`;
    throw Object.assign(new ChrononError(message, "cancelled"), { maybeApplied: true });
  }

  async #awaitEnd(signal?: AbortSignal): Promise<Status> {
    const patienceMs = Math.max(this.#cluster.retryForMs, PATIENCE_MS_MIN);
    for (let pauseMs = PAUSE_MS_FIRST; ; pauseMs = Math.min(pauseMs * 2, PAUSE_MS_MAX)) {
      await sleep(pauseMs, signal);
      const status = await this.#ask("GET", patienceMs, signal);
      if (status.state !== "running") return status;
    }
  }

  /** The call rejects with the signal's reason, so a failure here can only be a warning. */
  async #cancel(): Promise<void> {
    try {
      await this.#ask("DELETE", CANCEL_MS_MAX);
    } catch (error) {
      process.emitWarning(`job ${this.#id} may still be running: ${String(error)}`, "ChrononWarning");
    }
  }

  async #ask(method: string, patienceMs: number, signal?: AbortSignal): Promise<Status> {
    const id = this.#id;
    const call = { method, path: path("jobs", id), timeoutMsMax: patienceMs, isOwn: about({ id }), signal };
    const deadline = performance.now() + patienceMs;
    for (;;) {
      signal?.throwIfAborted();
      try {
        return (await this.#attempt(call)) as Status;
      } catch (error) {
        if (!this.#mayPass(error) || performance.now() >= deadline) throw error;
      }
      await sleep(RETRY_PAUSE_MS, signal);
    }
  }

  #mayPass(error: unknown): boolean {
    if (error instanceof AuthenticationError) return this.#cluster.hasTokenFunction;
    // During an upgrade, some nodes behind a load balancer lack the route.
    return error instanceof ChrononError && (error.retry !== "never" || error.code === "no_route");
  }

  #lost(cause: ChrononError): ChrononError {
    const message = `the outcome of job ${this.#id} is unknown: ${cause.message}`;
    // A restart has ended the job. NotFoundError would say that the call's subject is missing.
    const error =
      cause instanceof NotFoundError
        ? new UnavailableError(message, "unavailable", { cause })
        : new (cause.constructor as typeof ChrononError)(message, cause.code, { cause });
    return Object.assign(error, { status: cause.status, maybeApplied: true });
  }
}
