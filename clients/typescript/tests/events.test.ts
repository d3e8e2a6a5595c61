import assert from "node:assert/strict";
import { after, test } from "node:test";

import {
  BatchError,
  InvalidRequestError,
  NotFoundError,
  NotScheduledError,
  type PublishOptions,
} from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, receiver } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

test("a payload reads back as it was published", async () => {
  const topic = await newTopic(client);
  const bytes = [new Uint8Array([104, 105]), new Uint8Array([1, 255, 0]).subarray(1)];
  for (const payload of ["", "größe", "12", ...bytes, { snake_case: [1, null], due: "x" }, null, false]) {
    const { id } = await client.publish(topic, payload, { in: "1h", meta: { my_key: "v" } });
    const event = await client.events.get(topic, id);
    assert.deepEqual([event.payload, event.meta?.my_key], [payload, "v"]);
  }
  await client.publish(topic, "{no", { id: "broken", meta: { "Content-Type": "application/json" } });
  assert.equal((await client.events.get(topic, "broken")).payload, "{no");
});

test("any id can be read and cancelled", async () => {
  const topic = await newTopic(client);
  for (const id of [".", "..", "=.", "a/b?c#d", "100% ü+"]) {
    await client.publish(topic, "", { id, in: "1h" });
    await client.events.cancel(topic, id);
    const event = await client.events.get(topic, id);
    assert.deepEqual([event.id, event.state], [id, "cancelled"]);
  }
});

test("native and written times give the due time", async () => {
  const topic = await newTopic(client);
  const at = new Date("2099-01-05T08:00Z");
  assert.deepEqual((await client.publish(topic, "", { at })).due, at);
  assert.deepEqual(
    (await client.publish(topic, "", { at: "2099-01-05 09:00", zone: "Europe/Berlin" })).due,
    at,
  );
  await client.publish(topic, "", { id: "a", in: { days: 2, hours: 1.5, minutes: 0 } });
  const { due, accepted } = await client.events.get(topic, "a");
  assert.ok(Math.abs(Number(due) - Number(accepted) - 49.5 * 3_600_000) < 60_000);
});

test("an ambiguous value is refused before it is sent", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const cases: [unknown, unknown, RegExp][] = [
    ["", { at: "2099-01-05 09:00" }, /no time zone/],
    ["", { at: new Date(NaN) }, /not a time/],
    ["", { at: 1_800_000_000 }, /not a time/],
    ["", { in: 30 }, /not a span/],
    ["", { in: new Date() }, /not a span/],
    ["", { in: { hours: 1, minute: 5 } }, /not a span/],
    ["", { in: { seconds: -1 } }, /negative/],
    [{ n: NaN }, {}, /not JSON/],
    [new Map([["a", 1]]), {}, /not JSON/],
  ];
  for (const [payload, options, message] of cases) {
    await assert.rejects(proxy.client.publish("t", payload, options as PublishOptions), message);
  }
  assert.deepEqual(proxy.requests, []);
});

test("an event is moved, replaced and cancelled", async () => {
  const topic = await newTopic(client);
  assert.equal((await client.publish(topic, "old", { id: "a", in: "1h" })).status, "accepted");
  assert.equal((await client.publish(topic, "other", { id: "a" })).status, "duplicate");
  const at = new Date("2099-01-05T00:00Z");
  assert.deepEqual(await client.events.move(topic, "a", { at }), at);
  assert.equal((await client.events.replace(topic, "a", "new", { in: "2h" })).replaced, 1);
  assert.deepEqual(
    (await collect(client.events.list(topic))).map(({ payload }) => payload),
    ["new"],
  );
  await client.events.cancel(topic, "a");
  await assert.rejects(client.events.cancel(topic, "a"), NotScheduledError);
});

test("errors have a class, a code and a field", async () => {
  const topic = await newTopic(client);
  await assert.rejects(client.events.get(topic, "none"), NotFoundError);
  const expected = {
    name: "InvalidRequestError",
    code: "invalid",
    status: 400,
    field: "ttl",
    maybeApplied: false,
  };
  await assert.rejects(client.publish(topic, "", { ttl: "soon" }), expected);
  // @ts-expect-error The two exclude each other.
  await assert.rejects(client.publish(topic, "", { in: "1s", at: new Date() }), InvalidRequestError);
  // @ts-expect-error The option is named `in`.
  await assert.rejects(client.publish(topic, "", { delay: "1s" }), /delay/);
});

test("a batch may exceed the limit of one request", async () => {
  const topic = await newTopic(client);
  const ids = Array.from({ length: 10_001 }, (_, n) => String(n));
  const receipts = await client.publishBatch(
    topic,
    ids.map((id) => ({ id, in: "9y" })),
  );
  assert.deepEqual(
    receipts.map(({ id }) => id),
    ids,
  );
  assert.equal((await client.topics.get(topic)).counters.scheduled, ids.length);
});

test("a list follows its pages", async () => {
  const topic = await newTopic(client);
  const payloads = Array.from({ length: 250 }, (_, n) => n);
  await client.publishBatch(
    topic,
    payloads.map((payload) => ({ payload, in: "9y" })),
  );
  const events = await collect(client.events.list<number>(topic));
  assert.deepEqual(
    events.map(({ payload }) => payload).sort((a, b) => a - b),
    payloads,
  );
});

test("a refused event of a batch throws, and the others are stored", async () => {
  const topic = await newTopic(client);
  await assert.rejects(
    client.publishBatch(topic, [{ id: "good" }, { id: "bad", key: "k".repeat(9999) }]),
    (error) => {
      assert.ok(error instanceof BatchError);
      const [good, bad] = error.results;
      return good.status === "accepted" && bad instanceof InvalidRequestError && bad.eventId === "bad";
    },
  );
  assert.equal((await client.topics.get(topic)).counters.publishedTotal, 1);
});

test("a tail starts when it resolves, resumes after its cursor, and ends at its signal", async () => {
  const topic = await newTopic(client);
  await client.publish(topic, "before");
  const tail = await client.tail(topic);
  await client.publish(topic, "one\u2028line");
  const seen = [];
  for await (const { payload } of tail) {
    seen.push(payload);
    break;
  }
  await client.publish(topic, { n: 2 });
  const stop = new AbortController();
  for await (const { payload } of await client.tail(topic, { after: tail.cursor, signal: stop.signal })) {
    seen.push(payload);
    setImmediate(() => stop.abort());
  }
  assert.deepEqual(seen, ["one\u2028line", { n: 2 }]);
  await assert.rejects(client.tail(topic, { after: "nonsense" }), InvalidRequestError);
});

test("a topic is created, changed and deleted", async () => {
  assert.equal(
    (await client.topics.create("life", { partitions: 1, dedupWindow: { hours: 1 } })).dedupWindow,
    "1h",
  );
  assert.equal((await client.topics.update("life", { maxPending: 5 })).maxPending, 5);
  await client.topics.pause("life");
  assert.equal((await client.topics.get("life")).settings.paused, true);
  await client.topics.resume("life");
  assert.equal((await client.topics.list()).find(({ name }) => name === "life")?.settings.paused, false);
  await client.topics.delete("life");
  await assert.rejects(client.topics.get("life"), NotFoundError);
});

test("a schedule is declared, paused, triggered and deleted", async () => {
  const topic = await newTopic(client);
  const { next } = await client.schedules.set(topic, "s", { a: 1 }, { every: { days: 1 }, catchUp: "all" });
  assert.equal(next[1].getTime() - next[0].getTime(), 86_400_000);
  assert.equal(await client.schedules.trigger(topic, "s"), true);
  const period = { from: new Date("2020-01-01"), to: new Date("2020-01-03") };
  assert.deepEqual(await client.schedules.backfill(topic, "s", period), { accepted: 3, duplicates: 0 });
  assert.equal((await client.schedules.backfill(topic, "s", period, { asJob: true })).duplicates, 3);
  assert.deepEqual((await client.schedules.pause(topic, "s")).next, []);
  assert.equal((await client.schedules.get(topic, "s")).paused, true);
  assert.equal((await client.schedules.resume(topic, "s")).paused, false);
  assert.equal((await client.schedules.list(topic)).length, 1);
  await client.schedules.delete(topic, "s");
  assert.deepEqual(await client.schedules.list(topic), []);
});

test("an endpoint keeps settings that are left out", async (t) => {
  const [topic, target] = [await newTopic(client), `${(await receiver(t)).url}/in`];
  await client.endpoints.set(topic, "e", target, { rate: 5, headers: { "x-team": "a" } });
  await client.endpoints.set(topic, "e", target, { timeout: { seconds: 3 } });
  const { rate, timeout, headerNames } = await client.endpoints.get(topic, "e");
  assert.deepEqual([rate, timeout, headerNames], [5, "3s", ["x-team"]]);
  assert.ok((await client.endpoints.list()).some((endpoint) => endpoint.topic === topic));
  await client.endpoints.delete(topic, "e");
  assert.deepEqual(await client.endpoints.list(topic), []);
});

test("an update of a schedule keeps what is left out", async () => {
  const topic = await newTopic(client);
  const first = { user_id: 2n ** 64n + 1n };
  await client.schedules.set(topic, "s", first, {
    cron: "0 9 1 1 *",
    zone: "Europe/Berlin",
    key: "k",
    meta: { a: "b" },
  });
  assert.equal((await client.schedules.update(topic, "s", { cron: "0 8 1 1 *" })).zone, "Europe/Berlin");
  assert.deepEqual((await client.schedules.get(topic, "s")).payload, first);
  for (const payload of [null, "text", new Uint8Array([255])]) {
    await client.schedules.update(topic, "s", { payload });
    const found = await client.schedules.get(topic, "s");
    assert.deepEqual([found.payload, found.cron, found.key, found.meta?.a], [payload, "0 8 1 1 *", "k", "b"]);
  }
});
