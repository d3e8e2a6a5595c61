import assert from "node:assert/strict";
import { after, test } from "node:test";

import { type Delivery, LeaseLostError, UnavailableError } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, problem, waitFor } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

async function topicWith(...ids: string[]) {
  const topic = await newTopic(client);
  await client.publishBatch(
    topic,
    ids.map((id) => ({ id })),
  );
  return topic;
}

async function outcomes(topic: string, id: string) {
  return (await client.events.get(topic, id)).attempts.map(({ outcome, reason }) => reason ?? outcome);
}

test("a handler fails by throwing and acknowledges by returning", async () => {
  const topic = await topicWith("a");
  const errors: unknown[] = [];
  const failure = new RangeError("paper");
  const consumer = client.consume(topic, "g", { backoff: "10ms", onError: (error) => errors.push(error) });
  await consumer.run(({ attempt }) => {
    if (attempt === 1) throw failure;
    consumer.stop();
  });
  assert.deepEqual(await outcomes(topic, "a"), ["RangeError: paper", "succeeded"]);
  assert.deepEqual(errors, [failure]);
});

test("a loop acknowledges when it goes on, and fails when it is left", async () => {
  const topic = await topicWith("a");
  const consumer = client.consume(topic, "g");
  for await (const { id } of consumer) if (id === "a") consumer.stop();
  assert.deepEqual(await outcomes(topic, "a"), ["succeeded"]);
  await client.publish(topic, "", { id: "b" });
  await assert.rejects(async () => {
    for await (const { id } of client.consume(topic, "g")) throw new Error(id);
  }, /^Error: b$/);
  assert.deepEqual(await outcomes(topic, "b"), ["the consumer left its loop before acknowledging"]);
});

test("renewals keep a delivery beyond its lease", async (t) => {
  const [topic, proxy] = [await topicWith("a"), await faultyProxy(t, node.url)];
  for await (const { signal } of proxy.client.consume(topic, "g", { lease: "9s", untilIdle: true })) {
    // The fourth renewal comes after the end of the first lease.
    await waitFor(() => proxy.requests.filter(({ path }) => path === "/v1/settlements").length >= 4);
    assert.equal(signal.aborted, false);
  }
  assert.deepEqual(await outcomes(topic, "a"), ["succeeded"]);
});

test("a lost lease aborts the delivery's signal", async () => {
  const errors: unknown[] = [];
  const consumer = client.consume(await topicWith("a"), "g", {
    lease: "1s",
    onError: (error) => errors.push(error),
  });
  for await (const { signal } of consumer) {
    await node.advance("1m");
    await waitFor(() => signal.aborted);
    consumer.stop();
  }
  assert.ok(errors[0] instanceof LeaseLostError);
});

test("handlers run concurrently up to the limit", async () => {
  const ids = [..."abcdefghijkl"];
  const topic = await topicWith(...ids);
  const seen: string[] = [];
  let [running, most] = [0, 0];
  const handle = async ({ id }: Delivery) => {
    most = Math.max(most, ++running);
    await waitFor(() => most >= 4);
    seen.push(id);
    running -= 1;
  };
  await client.consume(topic, "g", { untilIdle: true }).run(handle, { concurrency: 4 });
  assert.deepEqual([seen.sort(), most], [ids, 4]);
  assert.equal((await client.groups.get(topic, "g")).lag, 0);
});

test("a delivery that arrives after the stop is released", async (t) => {
  const [topic, proxy, stop] = [await topicWith("a"), await faultyProxy(t, node.url), new AbortController()];
  const seen: string[] = [];
  const running = proxy.client.consume(topic, "g", { signal: stop.signal }).run(({ id }) => seen.push(id));
  stop.abort();
  await running;
  assert.deepEqual(seen, []);
  assert.match(proxy.requests[1].path, /release$/);
});

test("a consumer takes several topics or a prefix", async () => {
  const names = ["many.a", "many.b"];
  for (const name of names) await client.publish(name);
  for (const [group, topics] of [
    ["listed", names],
    ["prefix", "many.*"],
  ] as const) {
    const deliveries = await collect(client.consume(topics, group, { untilIdle: true }));
    assert.deepEqual(deliveries.map(({ topic }) => topic).sort(), names);
  }
});

test("a prefix from latest reads a new topic from its first event", async () => {
  await client.publish("late.a", "", { id: "old" });
  await node.advance("1s");
  const consume = () => client.consume("late.*", "g", { from: "latest", lease: "1m", untilIdle: true });
  const nextIds = (consumer: AsyncIterable<Delivery>) =>
    waitFor(async () => (await collect(consumer)).map(({ id }) => id).join());
  const consumer = consume();
  assert.deepEqual(await collect(consumer), []);
  await client.publish("late.b", "", { id: "first" });
  assert.equal(await nextIds(consumer), "first");
  // Another member has another start time, and joins the group where it is.
  await client.publish("late.b", "", { id: "second" });
  await node.advance("1s");
  assert.equal(await nextIds(consume()), "second");
});

test("a consumer outlasts an outage, but not a refusal", async (t) => {
  const [topic, proxy] = [await topicWith("a"), await faultyProxy(t, node.url)];
  proxy.reply(503, problem(503, "unavailable", "elsewhere", 600_000));
  const errors: unknown[] = [];
  const consumer = proxy.client.consume(topic, "g", { onError: (error) => errors.push(error) });
  await consumer.run(() => consumer.stop());
  assert.ok(errors[0] instanceof UnavailableError);
  assert.deepEqual(await outcomes(topic, "a"), ["succeeded"]);
  await assert.rejects(collect(client.consume(topic, "g", { ordered: true })), { code: "invalid" });
});

test("a group is changed, paused and deleted", async () => {
  const topic = await newTopic(client);
  await collect(client.consume(topic, "g", { untilIdle: true, filter: { a_b: "c" } }));
  await client.groups.update(topic, "g", { maxAttempts: 3 });
  await client.groups.pause(topic, "g");
  const { maxAttempts, paused, filter } = await client.groups.get(topic, "g");
  assert.deepEqual([maxAttempts, paused, filter], [3, true, { a_b: "c" }]);
  await client.groups.resume(topic, "g");
  assert.equal((await client.groups.list(topic))[0].paused, false);
  await client.groups.delete(topic, "g", { force: true });
  assert.deepEqual(await client.groups.list(topic), []);
});

test("dead letters are listed, redriven and discarded", async () => {
  const topic = await topicWith("a", "b");
  await client.consume(topic, "g", { untilIdle: true }).run(({ fail }) => fail("no paper", { giveUp: true }));
  const [first, second] = await collect(client.deadLetters.list(topic, "g"));
  const newest = await collect(client.deadLetters.list(topic, "g", { newestFirst: true }));
  assert.ok(newest[0].died >= newest[1].died);
  assert.equal(first.reason, "no paper");
  assert.deepEqual(await client.deadLetters.get(topic, "g", second.letter), second);
  assert.equal(await client.deadLetters.discard(topic, "g", { letters: [] }), 0);
  assert.equal(await client.deadLetters.discard(topic, "g", { letters: [second.letter] }), 1);
  assert.equal((await client.deadLetters.redrive(topic, "g", { all: true })).redriven, 1);
  const again = await collect(client.consume(topic, "g", { untilIdle: true }));
  assert.deepEqual(
    again.map(({ id }) => id),
    [first.id],
  );
});

test("a handler acknowledges only by its transaction", async (t) => {
  const [topic, proxy] = [await topicWith("a", "b", "c"), await faultyProxy(t, node.url)];
  await proxy.client.consume(topic, "g", { lease: "1h", untilIdle: true }).run(async (delivery) => {
    const events = [{ topic: `${topic}.out`, payload: delivery.id }];
    await proxy.client.transact({ acks: [delivery], events });
  });
  const calls = new Set(proxy.requests.map(({ path }) => path.split("/").pop()));
  assert.deepEqual([...calls], ["claim", "transactions"]);
  assert.equal((await client.groups.get(topic, "g")).lag, 0);
  const outputs = await collect(client.consume(`${topic}.out`, "g", { untilIdle: true }));
  assert.deepEqual(outputs.map(({ payload }) => payload).sort(), ["a", "b", "c"]);
});

test("a caught refusal of a transaction fails the delivery", async () => {
  const topic = await topicWith("a");
  for await (const delivery of client.consume(topic, "g", { maxAttempts: 1, untilIdle: true })) {
    const acks = [delivery];
    // @ts-expect-error A misspelled key must not acknowledge without publishing.
    await assert.rejects(client.transact({ acks, event: [{ topic }] }), TypeError);
    // @ts-expect-error Nor must an event outside a list.
    await assert.rejects(client.transact({ acks, events: { topic } }), TypeError);
    await assert.rejects(client.transact({ acks, events: [{ topic, in: "soon" }] }), {
      field: "events[0].in",
    });
  }
  assert.match((await outcomes(topic, "a")).join(), /^InvalidRequestError/);
});

test("a transaction whose answer is lost is reported as unknown, and publishes once", async (t) => {
  const [topic, proxy] = [await topicWith("a"), await faultyProxy(t, node.url)];
  for await (const delivery of client.consume(topic, "g", { untilIdle: true })) {
    proxy.loseAnswer();
    const sent = proxy.client.transact({ acks: [delivery], events: [{ topic, in: "9y" }] });
    await assert.rejects(sent, { name: "LeaseLostError", maybeApplied: true, field: "acks[0]" });
  }
  assert.equal((await client.events.get(topic, "a")).state, "processed");
  assert.equal((await client.topics.get(topic)).counters.scheduled, 1);
});
