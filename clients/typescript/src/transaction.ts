/** Acknowledges deliveries and publishes events atomically. */

import { type Delivery, leaseOf } from "./consumer/delivery.js";
import { reasonOf } from "./consumer/failures.js";
import { resultsOf } from "./core/answers.js";
import { content, path } from "./core/encode.js";
import type { Transport } from "./core/transport.js";
import type { Receipt } from "./models.js";
import type { Abortable, NewEvent } from "./options.js";
import { entry, receipt } from "./publish.js";

export interface Transaction extends Abortable {
  acks?: Iterable<Delivery>;
  events?: Iterable<NewEvent & { topic: string }>;
}

export async function transact(transport: Transport, transaction: Transaction): Promise<Receipt[]> {
  const { acks = [], events = [], signal, ...others } = transaction;
  // Unlike `Array.from`, spreading refuses a single object.
  const leases = [...acks].map(leaseOf);
  for (const lease of leases) {
    lease.beginSettling();
    lease.transactionError = undefined;
  }
  try {
    const [unknown] = Object.keys(others);
    if (unknown) throw new TypeError(`a transaction takes acks, events and signal, and not "${unknown}"`);
    const entries = [...events].map(({ payload, ...options }) =>
      entry(content(payload, options), options.topic),
    );
    const ids = JSON.stringify(leases.map(({ delivery }) => delivery.deliveryId));
    const body = `{"acks":${ids},"events":[${entries.map(({ json }) => json).join(",")}]}`;
    const answer = await transport.send({
      method: "POST",
      path: path("transactions"),
      body,
      signal,
      awaitsToken: leases.length > 0,
      isOwn: resultsOf(entries.map(({ isOwn }) => isOwn)),
    });
    return entries.map((each, index) => receipt((answer as { results: unknown[] }).results[index], each));
  } catch (error) {
    for (const lease of leases) lease.transactionError = reasonOf(error);
    throw error;
  }
}
