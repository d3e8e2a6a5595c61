/** Creates the topic of some tasks when it is first needed, and gives its group their settings. */

import type { Chronon } from "../client.js";
import { spanMs } from "../core/spans.js";
import { BatchError, NotFoundError, PermissionDeniedError } from "../errors.js";
import type { GroupChanges } from "../options.js";
import { GROUP } from "./envelope.js";

export interface Destination {
  readonly client: Chronon;
  readonly topic: string;
}

/** Sends again after creating a missing topic, since a caller may be deployed before any worker. */
export async function withTopic<T>({ client, topic }: Destination, send: () => Promise<T>): Promise<T> {
  try {
    return await send();
  } catch (error) {
    const refusals = error instanceof BatchError ? error.results : [error];
    if (!refusals.every((refusal) => refusal instanceof NotFoundError)) throw error;
    await client.topics.create(topic).catch((failure: unknown) => {
      // The first error has the remedy for a caller that may not create it.
      throw failure instanceof PermissionDeniedError ? error : failure;
    });
    return send();
  }
}

/** Changes nothing that is right already, so that a worker with unchanged settings needs no right to it. */
export async function prepareGroup(
  destination: Destination,
  settings: Required<GroupChanges>,
): Promise<void> {
  const { client, topic } = destination;
  const groups = await withTopic(destination, () => client.groups.list(topic));
  // The first worker to join creates the group.
  const group = groups.find(({ name }) => name === GROUP);
  if (!group) return;
  const spans = ["lease", "backoff", "maxBackoff"] as const;
  const hasSameSpans = spans.every((name) => spanMs(name, group[name]) === spanMs(name, settings[name]));
  if (!hasSameSpans || group.maxAttempts !== settings.maxAttempts)
    await client.groups.update(topic, GROUP, settings);
}
