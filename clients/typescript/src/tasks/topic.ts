/** Creates the topic of some tasks when it is first needed, and gives its group their settings and options. */

import type { Chronon } from "../client.js";
import { encode, path } from "../core/encode.js";
import { spanMs } from "../core/spans.js";
import { BatchError, NotFoundError, PermissionDeniedError } from "../errors.js";
import type { GroupChanges } from "../options.js";
import type { Declaration } from "./declarations.js";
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
  const group = groups.find(({ name }) => name === GROUP);
  if (!group) {
    const body = encode(settings);
    await client.transport.send({ method: "PUT", path: path("topics", topic, "groups", GROUP), body });
    return;
  }
  const spans = ["lease", "backoff", "maxBackoff"] as const;
  const hasSameSpans = spans.every((name) => spanMs(name, group[name]) === spanMs(name, settings[name]));
  if (!hasSameSpans || group.maxAttempts !== settings.maxAttempts)
    await client.groups.update(topic, GROUP, settings);
}

/** Lets the priority and the flow of each task hold for the calls that other programs publish. */
export async function declareTasks(
  { client, topic }: Destination,
  declared: Iterable<Declaration>,
): Promise<void> {
  const tasks = [...declared]
    .map(({ name, job }) => ({ name, priority: job.priority, flow: job.flow }))
    .filter(({ priority, flow }) => priority !== undefined || flow !== undefined);
  const route = path("topics", topic, "groups", GROUP, "tasks");
  await client.transport.send({ method: "PUT", path: route, body: encode({ tasks }) });
}
