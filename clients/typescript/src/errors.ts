/** Errors. An argument that the client itself refuses throws a `TypeError` or a `RangeError`. */

import { spanMs } from "./core/spans.js";
import type { Receipt, State } from "./models.js";
import type { Span } from "./options.js";

/** A call has failed. Match on the subclass or on `code`, because the message may change. */
export class ChrononError extends Error {
  override name = "ChrononError";
  /** The server's code, or `connection`, `timeout`, `tls`, `bad_response`, `batch`, `cancelled`, `partial` or `duplicate_call`. */
  code: string;
  /** The HTTP status, if a node has answered. */
  status?: number;
  /** The field at fault, under its name in the HTTP API. */
  field?: string;
  retry: "never" | "later" | "elsewhere" = "never";
  /** The wait that the node has asked for. */
  retryAfterMs?: number;
  /** True if an attempt of this call may have taken effect. */
  maybeApplied = false;
  /** The id of a failed publish. Publishing again with this id is safe. */
  eventId?: string;

  constructor(message: string, code: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/** The request is malformed or too large. */
export class InvalidRequestError extends ChrononError {
  override name = "InvalidRequestError";
}

/** The token is missing, unknown, expired or revoked. */
export class AuthenticationError extends ChrononError {
  override name = "AuthenticationError";
}

/** The caller lacks a right. */
export class PermissionDeniedError extends ChrononError {
  override name = "PermissionDeniedError";
}

/** The topic, event, group, endpoint, schedule or dead letter does not exist. */
export class NotFoundError extends ChrononError {
  override name = "NotFoundError";
}

/** The request contradicts the current state. */
export class ConflictError extends ChrononError {
  override name = "ConflictError";
}

/** It is too late to change the event: it has fallen due, has finished or was cancelled. */
export class NotScheduledError extends ConflictError {
  override name = "NotScheduledError";
}

/** The delivery is already settled, or its lease has ended. */
export class LeaseLostError extends ConflictError {
  override name = "LeaseLostError";
  /** True if the event was cancelled, so that it will not come again. */
  cancelled?: boolean;
}

/** An attempt of a task has passed its `timeout`. */
export class AttemptTimeoutError extends LeaseLostError {
  override name = "AttemptTimeoutError";

  constructor(readonly timeoutMs: number) {
    super(`the attempt has passed its timeout of ${timeoutMs / 1000} s`, "lease_lost");
  }
}

/** A call will not run, because its id belongs to another call, or to one that has ended without success. */
export class DuplicateCallError extends ConflictError {
  override name = "DuplicateCallError";
  /** The state of the call that has the id. */
  readonly state: State | undefined;

  constructor(message: string, { id, state }: Receipt) {
    super(message, "duplicate_call");
    this.eventId = id;
    this.state = state;
  }
}

/** A quota or a topic's limit was still exceeded at the last retry. */
export class RateLimitError extends ChrononError {
  override name = "RateLimitError";
}

/** No node completed the call in time. See `maybeApplied`. */
export class UnavailableError extends ChrononError {
  override name = "UnavailableError";
}

/** An iterator of a client with `allowPartial` has ended, and has left out partitions that are down. */
export class PartialListError extends UnavailableError {
  override name = "PartialListError";
  unavailablePartitions: number[] = [];
}

/** The client does not trust the certificate of any node. */
export class TlsError extends ChrononError {
  override name = "TlsError";
}

/** Some events of a batch were not confirmed. The others are stored. */
export class BatchError extends ChrononError {
  override name = "BatchError";
  /** One entry for each event, in order. An error has the `eventId`. */
  results: (Receipt | ChrononError)[] = [];
}

/** A webhook request is not authentic, or is too old. */
export class SignatureError extends Error {
  override name = "SignatureError";
}

/** A task throws this to say "do not retry". Its call becomes a dead letter at once. */
export class GiveUpError extends Error {
  override name = "GiveUpError";
}

/** A task throws this to say "not now". Its call waits for the delay, and uses no attempt. */
export class PostponeError extends Error {
  override name = "PostponeError";
  readonly delayMs: number;

  constructor(delay: Span) {
    const delayMs = spanMs("delay", delay);
    super(`the call is put off for ${delayMs / 1000} s`);
    this.delayMs = delayMs;
  }
}

/** A call of a task has ended without success, so it has no result. */
export class CallFailedError extends Error {
  override name = "CallFailedError";

  constructor(
    message: string,
    /** Such as "dead", "cancelled" or "expired". */
    readonly state: State,
    /** The stack trace of its last failure, if a node still has it. */
    readonly workerStack?: string,
  ) {
    super(message);
  }
}

/** A call has succeeded, but its result was too large or did not fit, or newer ones have displaced it. */
export class MissingResultError extends Error {
  override name = "MissingResultError";
}
