/** Publishes events under ids from the client, so that a retry stores nothing twice. */

import { randomUUID } from "node:crypto";

import { about, type Check, resultsOf } from "./core/answers.js";
import { decode } from "./core/decode.js";
import { content, type Fields } from "./core/encode.js";
import { stringify } from "./core/json.js";
import { fromProblem, type Problem } from "./core/problems.js";
import type { Call, Transport } from "./core/transport.js";
import { BatchError, ChrononError } from "./errors.js";
import type { Receipt } from "./models.js";
import type { NewEvent } from "./options.js";

export interface Entry {
  id: string;
  isIdGenerated: boolean;
  json: string;
  isOwn: Check;
  result?: Receipt | ChrononError;
}

// Both are well below a node's limits, so that a request is answered within the timeout.
const REQUEST_EVENTS_MAX = 1000;
const REQUEST_BYTES_MAX = 2 << 20;

export async function publishOne(
  transport: Transport,
  path: string,
  fields: Fields,
  { topic, ...options }: Pick<Call, "signal" | "repeatable"> & { topic?: string },
): Promise<Receipt> {
  return sendEntry(transport, { method: "POST", path, ...options }, entry(fields, topic));
}

export async function sendEntry(transport: Transport, call: Call, event: Entry): Promise<Receipt> {
  try {
    return receipt(await transport.send({ ...call, body: event.json, isOwn: event.isOwn }), event);
  } catch (error) {
    if (error instanceof ChrononError) error.eventId = event.id;
    throw error;
  }
}

export async function publishBatch(
  transport: Transport,
  path: string,
  topic: string,
  events: Iterable<NewEvent>,
  signal?: AbortSignal,
): Promise<Receipt[]> {
  const entries = Array.from(events, (event) => {
    if (typeof event !== "object") throw new TypeError("a batch takes objects such as { payload, id }");
    const { payload, ...options } = event;
    return entry(content(payload, options), topic);
  });
  try {
    for (const chunk of chunks(entries)) await sendChunk(transport, { method: "POST", path, signal }, chunk);
  } catch (error) {
    if (!(error instanceof ChrononError)) throw error;
    if (!error.maybeApplied && entries.every(({ result }) => !result)) throw error;
    for (const each of entries) each.result ??= forEvent(error, each.id);
  }
  const results = entries.flatMap(({ result }) => result ?? []);
  const error = batchError(results);
  if (error) throw error;
  return results as Receipt[];
}

/** Returns the error of a batch in which some events have failed. */
export function batchError(results: (Receipt | ChrononError)[]): BatchError | undefined {
  const failures = results.filter((result) => result instanceof ChrononError);
  if (!failures[0]) return undefined;
  const summary = `${failures.length} of ${results.length} events were not confirmed`;
  const message = `${summary}; the first is "${failures[0].eventId}": ${failures[0].message}`;
  return Object.assign(new BatchError(message, "batch"), { results, maybeApplied: true });
}

/** Sends some events, and retries only those that need it. */
export async function sendChunk<E extends Entry>(
  transport: Transport,
  call: Call,
  pending: E[],
  onResult?: (event: E, result: Receipt | ChrononError) => void,
): Promise<void> {
  const body = () => `{"events":[${pending.map(({ json }) => json).join(",")}]}`;
  call.body = body();
  call.isOwn = (answer) => resultsOf(pending.map(({ isOwn }) => isOwn))(answer);
  call.review = (answer) => {
    const { results } = answer as { results: { problem?: Problem }[] };
    let transient: ChrononError | undefined;
    for (const [index, each] of pending.entries()) {
      const result = results[index];
      const error = result?.problem && fromProblem(result.problem);
      if (!error) each.result = receipt(result, each);
      else if (error.retry === "never") each.result = forEvent(error, each.id);
      else if (!transient?.maybeApplied) transient = error;
      if (each.result) onResult?.(each, each.result);
    }
    if (!transient) return;
    pending = pending.filter(({ result }) => !result);
    call.body = body();
    throw transient;
  };
  await transport.send(call);
}

export function* chunks<E extends Entry>(entries: E[]): Generator<E[]> {
  let chunk: E[] = [];
  let size = 0;
  for (const each of entries) {
    const bytes = Buffer.byteLength(each.json);
    if (chunk.length === REQUEST_EVENTS_MAX || (chunk.length > 0 && size + bytes > REQUEST_BYTES_MAX)) {
      yield chunk;
      chunk = [];
      size = 0;
    }
    chunk.push(each);
    size += bytes;
  }
  if (chunk.length > 0) yield chunk;
}

/** Encodes an event. A webhook has no `topic`, because the node chooses it. */
export function entry(fields: Fields, topic: string | undefined): Entry {
  const id = (fields.id as string | null | undefined) ?? randomUUID();
  return {
    id,
    isIdGenerated: id !== fields.id,
    json: stringify({ ...fields, id }),
    isOwn: about({ topic, id }),
  };
}

export function receipt(answer: unknown, { isIdGenerated }: Entry): Receipt {
  const decoded = decode<Receipt>(answer);
  // Only an earlier attempt of this call can have used a generated id.
  return isIdGenerated && decoded.status === "duplicate" ? { ...decoded, status: "accepted" } : decoded;
}

export function forEvent(error: ChrononError, eventId: string): ChrononError {
  const Class = error.constructor as typeof ChrononError;
  return Object.assign(new Class(error.message, error.code, { cause: error.cause }), error, { eventId });
}
