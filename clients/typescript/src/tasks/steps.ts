/**
 * Fan-outs and chains.
 *
 * All steps of one have its id as their key. A node holds a final step back until the earlier steps of that key have
 * ended. The last step has the id itself, and the others `ID:0`, `ID:1` and so on.
 */

import { randomUUID } from "node:crypto";

import type { Chronon } from "../client.js";
import type { Delivery } from "../consumer/delivery.js";
import {
  CallFailedError,
  ChrononError,
  GiveUpError,
  MissingResultError,
  NotFoundError,
  NotScheduledError,
  PostponeError,
} from "../errors.js";
import type { Receipt, State } from "../models.js";
import type { NewEvent } from "../options.js";
import { batchError } from "../publish.js";
import { type Call, callOf, convertResult, refusalOf, resultOf, stateOf } from "./call.js";
import { GROUP } from "./envelope.js";
import type { Schema } from "./schema.js";
import { PreparedCall } from "./task.js";
import { type Destination, withTopic } from "./topic.js";

/** The end of an earlier step. Its state is "missing" if the topic has forgotten it. */
export type StepOutcome<R = unknown> =
  | { id: string; state: "processed"; result: R; error?: undefined }
  | { id: string; state: State | "missing"; result?: undefined; error: CallFailedError | MissingResultError };

const PARTS_MAX = 10_000;
const CHAIN_STEPS_MAX = 1000;
/** It leaves room for the number of a step. */
const ID_BYTES_MAX = 120;
const REQUESTS_AT_ONCE = 16;
const UNFINISHED_DELAY = "5s";

export async function sendFanOut<R>(
  destination: Destination,
  given: Iterable<PreparedCall>,
  final: PreparedCall<R>,
  id: string = randomUUID(),
): Promise<Call<R>> {
  const { client, topic } = destination;
  const parts = takeAtMost(given, PARTS_MAX, "the parts of a fan-out");
  await checkSteps(topic, [...parts, final], id);
  const events = parts.map((part, index) => eventOf(part, { id: `${id}:${index}`, key: id, step: "part" }));
  const receipts = await withTopic(destination, () => client.publishBatch(topic, events));
  const error = batchError(receipts.map((receipt) => refusalOfStep(receipt) ?? receipt));
  if (error) throw error;
  const last = eventOf(final, { id, key: id, step: "final" }, { parts: String(parts.length) });
  const ids = receipts.map((receipt) => receipt.id);
  return sendLast(destination, last, final.resultSchema, { ids, lanes: REQUESTS_AT_ONCE });
}

export async function sendChain<R>(
  destination: Destination,
  given: Iterable<PreparedCall>,
  id: string = randomUUID(),
): Promise<Call<R>> {
  const steps = takeAtMost(given, CHAIN_STEPS_MAX, "the steps of a chain");
  await checkSteps(destination.topic, steps, id);
  const final = steps.pop();
  if (!final) throw new RangeError("a chain needs at least one step");
  const ids: string[] = [];
  const next = (step: PreparedCall, stepId: string) => {
    const previous = ids.at(-1);
    return eventOf(step, { id: stepId, key: id, step: "final" }, previous === undefined ? {} : { previous });
  };
  // The retry of a batch could store the steps in another order.
  for (const step of steps) {
    const receipt = await sendStep(destination, next(step, `${id}:${ids.length}`));
    const refusal = refusalOfStep(receipt);
    if (refusal) throw refusal;
    ids.push(receipt.id);
  }
  return sendLast(destination, next(final, id), final.resultSchema, { ids, lanes: 1 });
}

export async function readParts(
  client: Chronon,
  delivery: Delivery,
  schema?: Schema,
): Promise<StepOutcome[]> {
  const { parts = "" } = delivery.meta;
  if (!/^\d+$/.test(parts) || Number(parts) > PARTS_MAX) {
    throw new GiveUpError(
      `the call is not the final step of a fan-out: its meta "parts" must be 0 to ${PARTS_MAX}`,
    );
  }
  const ids = Array.from({ length: Number(parts) }, (_, index) => `${delivery.id}:${index}`);
  return mapInLanes(ids, REQUESTS_AT_ONCE, (id) => readStep(client, delivery.topic, id, schema));
}

export async function readPrevious(
  client: Chronon,
  { topic, meta }: Delivery,
  schema?: Schema,
): Promise<StepOutcome> {
  if (meta.previous === undefined) throw new GiveUpError("the call has no previous step of a chain");
  return readStep(client, topic, meta.previous, schema);
}

/** Ends a chain at the step that follows a failure. */
export async function requirePreviousSuccess(client: Chronon, delivery: Delivery): Promise<void> {
  const { id, state, error } = await readPrevious(client, delivery);
  if (state === "processed") return;
  throw new GiveUpError(`the previous step ${JSON.stringify(id)} is ${state}`, { cause: error });
}

async function readStep(client: Chronon, topic: string, id: string, schema?: Schema): Promise<StepOutcome> {
  const outcome = await client.events.outcome(topic, id, { group: GROUP }).catch((error: unknown) => {
    if (!(error instanceof NotFoundError)) throw error;
  });
  if (!outcome)
    return { id, state: "missing", error: new MissingResultError(`the topic has forgotten call "${id}"`) };
  // A redrive or a split can leave a step unfinished although a later one has begun.
  if (!outcome.finished) throw new PostponeError(UNFINISHED_DELAY);
  try {
    return { id, state: "processed", result: await convertResult(resultOf(outcome), schema, id) };
  } catch (error) {
    if (!(error instanceof CallFailedError || error instanceof MissingResultError)) throw error;
    return { id, state: stateOf(outcome), error };
  }
}

async function sendLast<R>(
  destination: Destination,
  event: NewEvent,
  schema: Schema | undefined,
  earlier: { ids: string[]; lanes: number },
): Promise<Call<R>> {
  const { client, topic } = destination;
  const receipt = await sendStep(destination, event);
  const refusal = refusalOf(receipt, "give another id");
  if (refusal) throw refusal;
  const call = callOf<R>(client, receipt, schema);
  const cancelStep = (id: string) => client.events.cancelUnfinished(topic, id).catch(passIfEnded);
  const cancel = async () => {
    // The last goes first, because the cancel of an earlier step would let it run.
    const stage = await cancelStep(receipt.id);
    // These go on after a refusal, so that a cancel that was interrupted can be repeated.
    await mapInLanes(earlier.ids.toReversed(), earlier.lanes, cancelStep);
    if (stage instanceof ChrononError) throw stage;
    return stage;
  };
  return { ...call, cancel };
}

function sendStep(destination: Destination, { payload, ...options }: NewEvent): Promise<Receipt> {
  return withTopic(destination, () => destination.client.publish(destination.topic, payload, options));
}

function passIfEnded(error: unknown): ChrononError {
  if (error instanceof NotScheduledError || error instanceof NotFoundError) return error;
  throw error;
}

/** A step that has failed is still a true repeat: the later steps get its failure. */
function refusalOfStep(receipt: Receipt): ChrononError | undefined {
  return receipt.differs || receipt.state === "cancelled" ? refusalOf(receipt, "give another id") : undefined;
}

function eventOf({ event }: PreparedCall, place: Pick<NewEvent, "id" | "key" | "step">, meta = {}): NewEvent {
  return { ...event, ...place, compare: true, meta: { ...event.meta, ...meta } };
}

async function checkSteps(topic: string, steps: PreparedCall[], id: string): Promise<void> {
  if (typeof id !== "string" || id === "" || Buffer.byteLength(id) > ID_BYTES_MAX) {
    throw new TypeError(`id must be a string of 1 to ${ID_BYTES_MAX} bytes`);
  }
  for (const step of steps) {
    if (!(step instanceof PreparedCall))
      throw new TypeError("each step, and `then`, must come from task.prepare");
    if (step.topic !== topic)
      throw new TypeError(`task "${step.task}" belongs to another topic than "${topic}"`);
    await step.fit;
  }
}

function takeAtMost<T>(items: Iterable<T>, max: number, subject: string): T[] {
  const list = Iterator.from(items)
    .take(max + 1)
    .toArray();
  if (list.length > max) throw new RangeError(`${subject} may be at most ${max}`);
  return list;
}

/** Starts no more work after a failure. */
async function mapInLanes<T, R>(items: T[], lanes: number, work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let isOver = false;
  const queue = items.entries();
  const lane = async () => {
    for (const [index, item] of queue) if (!isOver) results[index] = await work(item);
  };
  await Promise.all(Array.from({ length: lanes }, lane)).finally(() => (isOver = true));
  return results;
}
