/** Turns problem documents and transport failures into errors. */

import * as errors from "../errors.js";
import { ChrononError } from "../errors.js";
import type { HttpResponse } from "./http.js";
import { parseJson } from "./json.js";

export interface Problem {
  code: string;
  detail: string;
  status: number;
  retry: ChrononError["retry"];
  field?: string | null;
  retry_after_ms?: number | null;
  cancelled?: boolean;
}

const CLASSES: Record<string, typeof ChrononError> = {
  invalid: errors.InvalidRequestError,
  malformed_json: errors.InvalidRequestError,
  too_large: errors.InvalidRequestError,
  unauthenticated: errors.AuthenticationError,
  denied: errors.PermissionDeniedError,
  cross_site: errors.PermissionDeniedError,
  host_not_allowed: errors.PermissionDeniedError,
  not_found: errors.NotFoundError,
  conflict: errors.ConflictError,
  id_in_transaction: errors.ConflictError,
  not_scheduled: errors.NotScheduledError,
  lease_lost: errors.LeaseLostError,
  over_quota: errors.RateLimitError,
  topic_full: errors.RateLimitError,
  request_timeout: errors.UnavailableError,
  overloaded: errors.UnavailableError,
  unavailable: errors.UnavailableError,
};
const UNTRUSTED = /^(ERR_TLS_CERT_|CERT_|UNABLE_TO_(VERIFY|GET_ISSUER))|SELF_SIGNED_CERT/;
const NOT_SENT = new Set(["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"]);

export function fromProblem(problem: Problem): ChrononError {
  const error = new (CLASSES[problem.code] ?? ChrononError)(problem.detail, problem.code);
  if (error instanceof errors.LeaseLostError && problem.cancelled) error.cancelled = true;
  return Object.assign(error, {
    status: problem.status,
    field: problem.field ?? undefined,
    retry: problem.retry,
    retryAfterMs: problem.retry_after_ms ?? undefined,
    maybeApplied: problem.status >= 500,
  });
}

export function fromResponse(url: string, response: HttpResponse, text: string): ChrononError {
  const body = parseJson(text) as Partial<Problem> | null | undefined;
  const isProblem = typeof body?.code === "string" && typeof body.retry === "string";
  const error = isProblem ? fromProblem(body as Problem) : unexpected(url, response.status, text);
  error.retryAfterMs ??= retryAfterMs(response.header("retry-after") ?? "");
  return error;
}

export function fromTransport(url: string, thrown: unknown): ChrononError {
  const cause = ((thrown as Error).cause ?? thrown) as NodeJS.ErrnoException;
  const code = typeof cause.code === "string" ? cause.code : "";
  if (UNTRUSTED.test(code)) {
    const message = `${url}: ${cause.message}; name the CA of the nodes in CHRONON_TLS_CA`;
    return new errors.TlsError(message, "tls", { cause: thrown });
  }
  const kind = cause.name === "TimeoutError" ? "timeout" : "connection";
  const error = new errors.UnavailableError(`no answer from ${url}: ${cause.message || code}`, kind, {
    cause: thrown,
  });
  error.retry = "elsewhere";
  // A host with several addresses gives an error for each.
  const first = (cause instanceof AggregateError ? cause.errors[0] : cause) as NodeJS.ErrnoException;
  error.maybeApplied = !NOT_SENT.has(code) && first.syscall !== "connect";
  return error;
}

/** Returns true if a node or a proxy may take the request with less in its body. */
export function blamesBody(error: unknown): boolean {
  if (error instanceof ChrononError && error.code === "bad_response") {
    return error.retry === "never" && !error.maybeApplied;
  }
  return error instanceof errors.InvalidRequestError;
}

/** Describes an answer of a proxy, or of a server that is not Chronon. */
function unexpected(url: string, status: number, text: string): ChrononError {
  const message = `${url} answered ${status}, not as Chronon does: ${JSON.stringify(text.slice(0, 200))}`;
  const fields = { status, maybeApplied: status >= 500 || status < 300 };
  if ([408, 502, 503, 504].includes(status)) {
    return Object.assign(new errors.UnavailableError(message, "bad_response"), fields, {
      retry: "elsewhere",
    });
  }
  if (status === 429) {
    return Object.assign(new errors.RateLimitError(message, "bad_response"), fields, { retry: "later" });
  }
  return Object.assign(new ChrononError(message, "bad_response"), fields);
}

function retryAfterMs(header: string): number | undefined {
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.max(0, ms);
}
