import assert from "node:assert/strict";
import { test } from "node:test";

import { Chronon, NotFoundError, Tasks } from "chronon-client";

import { cluster, waitFor } from "./servers.js";

const EVENTS_PER_PHASE = 40;

test("nothing is lost while the primary is killed", async (t) => {
  const nodes = await cluster(t);
  // The client begins on the node that dies.
  const client = new Chronon({ urls: nodes.map(({ url }) => url), retryForMs: 120_000 });
  await assert.rejects(client.publish("orders"), NotFoundError);
  await client.topics.create("orders");
  // A caller of tasks may come before any worker.
  const declare = (topic: string) => new Tasks(topic, { client }).task("t", () => {});
  await Promise.all([declare("one").enqueue(), declare("many").enqueueMany([{}, {}])]);
  assert.equal((await client.topics.get("many")).counters.publishedTotal, 2);

  const [acknowledged, consumed] = [new Set<string>(), new Set<string>()];
  const tailed: string[] = [];
  const stop = new AbortController();
  const { signal } = stop;
  let isPublishing = true;
  const publish = async () => {
    while (isPublishing) acknowledged.add((await client.publish("orders", "", { in: "200ms" })).id);
  };
  const follow = async () => {
    for await (const { id } of await client.tail("orders", { from: "earliest", signal })) tailed.push(id);
  };
  const onError = (error: unknown) => t.diagnostic(String(error));
  const consumer = client.consume("orders", "g", { lease: "2s", signal, onError });
  const publishers = Promise.all([publish(), publish()]);
  const direct = async () => {
    await waitFor(() => acknowledged.size >= EVENTS_PER_PHASE && consumed.size > 0 && tailed.length > 0);
    nodes[0].child.kill("SIGKILL");
    const before = acknowledged.size;
    await waitFor(() => acknowledged.size >= before + EVENTS_PER_PHASE);
    isPublishing = false;
    await publishers;
    await waitFor(() => consumed.size >= acknowledged.size && tailed.length >= acknowledged.size);
    stop.abort();
  };
  try {
    await Promise.all([
      publishers,
      follow(),
      consumer.run(({ id }) => consumed.add(id), { concurrency: 4 }),
      direct(),
    ]);
  } finally {
    isPublishing = false;
    stop.abort();
  }

  assert.equal(nodes[0].child.signalCode, "SIGKILL");
  assert.deepEqual(consumed, acknowledged);
  assert.deepEqual(tailed.sort(), [...acknowledged].sort());
  assert.equal((await client.topics.get("orders")).counters.publishedTotal, acknowledged.size);
});
