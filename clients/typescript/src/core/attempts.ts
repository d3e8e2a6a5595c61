/**
 * Failover and retries.
 *
 * Calls go to the last node that worked. A call tries each node once without a pause, and then backs
 * off. A request that is not repeatable is sent again only if it cannot have taken effect.
 */

import { AuthenticationError, type ChrononError, TlsError } from "../errors.js";

export interface Cluster {
  readonly urls: readonly string[];
  readonly retryForMs: number;
  readonly hasTokenFunction: boolean;
  preferred: number;
}

export interface RetryRule {
  method: string;
  /** The only URL to ask, for a request about something that lives on one node. */
  url?: string;
  /** False if a second attempt could repeat the effect of the first. */
  repeatable?: boolean;
  /** True to go on asking the token function for a valid token. Other requests ask again only once. */
  awaitsToken?: boolean;
  /** The time for which a node may hold the request on purpose. */
  waitMs?: number;
  retryForMsMax?: number;
  isAbandoned?: () => boolean;
}

const BACKOFF_MS_FIRST = 100;
const BACKOFF_MS_MAX = 2000;

/** The retry state of one call. */
export class Attempts {
  maybeApplied = false;
  readonly #cluster: Cluster;
  readonly #rule: RetryRule;
  readonly #deadline: number;
  readonly #untrusted = new Set<number>();
  readonly #notBefore = new Map<number, number>();
  #node: number;
  #backoffMs = BACKOFF_MS_FIRST;
  #moves = 0;
  #hasRenewedToken = false;

  constructor(cluster: Cluster, rule: RetryRule) {
    this.#cluster = rule.url === undefined ? cluster : { ...cluster, urls: [rule.url], preferred: 0 };
    this.#rule = rule;
    this.#node = this.#cluster.preferred;
    this.#deadline = performance.now() + Math.min(cluster.retryForMs, rule.retryForMsMax ?? Infinity);
  }

  get url(): string {
    return this.#cluster.urls[this.#node] as string;
  }

  /** Returns the milliseconds to wait before the next attempt, or throws the error. */
  failed(error: ChrononError): number {
    const now = performance.now();
    const nodes = this.#cluster.urls.length;
    const isTokenRefused = error instanceof AuthenticationError && this.#cluster.hasTokenFunction;
    // A node ends a long call halfway if its token expires.
    error.maybeApplied ||= isTokenRefused && this.#rule.waitMs === Infinity;
    this.maybeApplied ||= error.maybeApplied && this.#rule.method !== "GET";
    error.maybeApplied = this.maybeApplied;
    const isUnsafe = this.maybeApplied && this.#rule.repeatable === false;
    if (isTokenRefused && !this.#hasRenewedToken && !isUnsafe) {
      this.#hasRenewedToken = true;
      return 0;
    }
    const retry = isTokenRefused && this.#rule.awaitsToken ? "later" : error.retry;
    this.#notBefore.set(this.#node, now + (error.retryAfterMs ?? 0));
    if (error instanceof TlsError) this.#untrusted.add(this.#node);
    else if (retry === "never") throw error;
    if (retry !== "later") this.#move();
    let pause = Math.max(0, (this.#notBefore.get(this.#node) ?? now) - now);
    if (retry === "later" || this.#moves % nodes === 0) {
      pause += (this.#backoffMs * (1 + Math.random())) / 2;
      this.#backoffMs = Math.min(this.#backoffMs * 2, BACKOFF_MS_MAX);
    }
    const isLate = now + pause >= this.#deadline;
    if (isUnsafe || isLate || this.#untrusted.size === nodes || this.#rule.isAbandoned?.()) throw error;
    return pause;
  }

  #move(): void {
    const following = (this.#node + 1) % this.#cluster.urls.length;
    if (this.#cluster.preferred === this.#node) this.#cluster.preferred = following;
    this.#node = following;
    this.#moves += 1;
  }
}
