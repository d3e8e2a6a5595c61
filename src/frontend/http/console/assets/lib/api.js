// Calls the node's HTTP API. URLs are relative, so a proxy may serve the node under a path.

import { noteLeftOut } from "./coverage.js";
import { sentence } from "./format.js";
import { queryString } from "./router.js";
import { token } from "./session.js";

/** Longer than the 8 s for which a node waits for a quorum, so that its own explanation arrives. */
const READ_TIMEOUT_MS = 12_000;
const ALLOW_PARTIAL = "chronon-allow-partial";
/** The most rows that the node sends at once. */
export const PAGE_ROWS_MAX = 1_000;
/** The most requests that fill one page of a list. */
const PAGE_REQUESTS_MAX = 8;

let charactersRead = 0;

/** A refusal of the node, or with the code `unreachable` the lack of an answer. */
export class Problem extends Error {
  /** @param {{code: string, detail: string, field?: string, retry?: string, retry_after_ms?: number}} problem */
  constructor({ code, detail, field, retry = "never", retry_after_ms = 0 }) {
    super(detail);
    this.code = code;
    this.field = field;
    this.isTemporary = retry !== "never";
    this.retryAfterMs = retry_after_ms;
    /** True if the request was a change that may have taken effect. */
    this.isOutcomeUnknown = false;
  }
}

/**
 * A template tag that encodes each value as one segment of a path.
 * @param {TemplateStringsArray} parts
 * @param {string[]} names
 */
export function path(parts, ...names) {
  const segments = names.map((name) => (name === "." || name === ".." ? `=${name}` : encodeURIComponent(name)));
  return String.raw(parts, ...segments);
}

/**
 * Takes a partial answer too, and notes under `signal` what it leaves out.
 * @param {string} route
 * @param {AbortSignal} signal
 * @param {Query} [query]
 * @returns {Promise<any>}
 */
export async function get(route, signal, query = {}) {
  const answer = JSON.parse(await getText(route + queryString(query), signal));
  noteLeftOut(signal, answer.unavailable_partitions ?? []);
  return answer;
}

/**
 * @param {string} url
 * @param {AbortSignal} signal
 */
export function getText(url, signal) {
  const headers = { [ALLOW_PARTIAL]: "true" };
  return call(url, { headers, signal: AbortSignal.any([signal, AbortSignal.timeout(READ_TIMEOUT_MS)]) });
}

/**
 * Reads all pages of a list.
 * @param {string} route
 * @param {string} field The field of the answer that has the rows.
 * @param {AbortSignal} signal
 * @returns {Promise<any[]>}
 */
export async function getAll(route, field, signal) {
  const pages = [];
  let page;
  do {
    const answer = await get(route, signal, { page, limit: PAGE_ROWS_MAX });
    pages.push(answer[field]);
    page = answer.next_page;
  } while (page);
  return pages.flat();
}

/**
 * Reads one page of a list. The node may send short pages, so this goes on until `limit` is reached.
 * @param {string} route
 * @param {string} field The field of the answer that has the rows.
 * @param {AbortSignal} signal
 * @param {Query & {limit?: number, page?: string}} query
 * @returns {Promise<{rows: any[], next: string | null}>}
 */
export async function getPage(route, field, signal, query) {
  const rows = [];
  let { page } = query;
  for (let requests = 0; requests < PAGE_REQUESTS_MAX; requests++) {
    const answer = await get(route, signal, { ...query, page, limit: query.limit && query.limit - rows.length });
    rows.push(...answer[field]);
    page = answer.next_page;
    if (!page || rows.length >= (query.limit ?? Infinity)) break;
  }
  return { rows, next: page ?? null };
}

/**
 * Makes a change. It has no timeout, because a redrive or an advance stops when its client leaves.
 * @param {"POST" | "PATCH" | "DELETE"} method
 * @param {string} url
 * @param {Record<string, unknown>} [body]
 * @param {{allowsPartial?: boolean}} [options] Whether the change may leave out partitions that are down.
 * @returns {Promise<any>}
 */
export async function send(method, url, body, { allowsPartial } = {}) {
  const headers = new Headers(body ? { "content-type": "application/json" } : {});
  if (allowsPartial !== undefined) headers.set(ALLOW_PARTIAL, String(allowsPartial));
  try {
    return JSON.parse((await call(url, { method, headers, body: body && JSON.stringify(body) })) || "null");
  } catch (error) {
    if (error instanceof Problem && !body?.dry_run) {
      error.isOutcomeUnknown = error.code === "unavailable" || error.code === "unreachable";
    }
    throw error;
  }
}

/**
 * Returns true if a request ends, in any way, within this time. It goes on otherwise.
 * @param {Promise<unknown>} request
 * @param {number} ms
 * @returns {Promise<boolean>}
 */
export function endsWithin(request, ms) {
  const ended = Promise.allSettled([request]).then(() => true);
  return Promise.race([ended, new Promise((resolve) => setTimeout(resolve, ms, false))]);
}

/** Returns the size of all answers since the last call. */
export function takeCharactersRead() {
  const count = charactersRead;
  charactersRead = 0;
  return count;
}

/**
 * Describes an error in whole sentences.
 * @param {unknown} error
 */
export function messageOf(error) {
  const cause = sentence(error instanceof Error ? error.message : String(error));
  return error instanceof Problem && error.isOutcomeUnknown ? `The outcome is unknown. ${cause}` : cause;
}

/**
 * @param {string} url
 * @param {RequestInit} options
 */
async function call(url, options) {
  const headers = new Headers(options.headers);
  const secret = token();
  if (secret) headers.set("authorization", `Bearer ${secret}`);
  // The node compares `Origin` with this if a proxy has replaced `Host`.
  headers.set("x-forwarded-host", location.host);
  let response, text;
  try {
    response = await fetch(url, { ...options, headers, cache: "no-store" });
    text = await response.text();
  } catch (error) {
    const isLate = error instanceof DOMException && error.name === "TimeoutError";
    const detail = isLate ? `The node has not answered within ${READ_TIMEOUT_MS / 1000} s.` : "The connection failed.";
    throw new Problem({ code: "unreachable", detail, retry: "later" });
  }
  charactersRead += text.length;
  if (response.ok) return text;
  if (response.headers.get("content-type")?.startsWith("application/problem+json")) throw new Problem(JSON.parse(text));
  throw new Problem({ code: "unreachable", detail: `The answer has the status ${response.status}.`, retry: "later" });
}
