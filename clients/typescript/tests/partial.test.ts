/** Tests partial answers, against a mock of a node with a partition that is down. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Chronon, isPartial, UnavailableError } from "chronon-client";

import { problem, receiver } from "./servers.js";

const DOWN = [1003];
const ROW = { topic: "t", name: "t", id: "a" };

async function outage(t: TestContext, allowPartial?: boolean) {
  const lists = { topics: [ROW], groups: [], schedules: [], events: [ROW] };
  const { url } = await receiver(t, ({ headers, path }, response) =>
    headers["chronon-allow-partial"] === "true" || path.includes("/events/")
      ? response.end(JSON.stringify({ ...ROW, ...lists, unavailable_partitions: DOWN }))
      : response.writeHead(503).end(JSON.stringify(problem(503, "unavailable", "elsewhere"))),
  );
  return new Chronon({ urls: url, retryForMs: 0, allowPartial });
}

test("reads name the partitions that they leave out", async (t) => {
  const client = await outage(t, true);
  const topics = await client.topics.list();
  const lists = [topics, await client.groups.list("t"), await client.schedules.list("t")];
  for (const result of [
    ...lists,
    topics[0],
    await client.topics.get("t"),
    await client.events.get("t", "a"),
  ]) {
    assert.ok(isPartial(result));
    assert.deepEqual(result.unavailablePartitions, DOWN);
  }
  const events = client.events.list("t");
  assert.equal((await events.next()).value?.id, "a");
  await assert.rejects(events.next(), { code: "partial", unavailablePartitions: DOWN });
});

test("lists and counters are whole by default", async (t) => {
  const client = await outage(t);
  await assert.rejects(client.topics.get("t"), UnavailableError);
  await assert.rejects(client.topics.list(), UnavailableError);
  await assert.rejects(client.groups.get("t", "t"), UnavailableError);
  await assert.rejects(client.groups.list("t"), UnavailableError);
  await assert.rejects(client.schedules.list("t"), UnavailableError);
  await assert.rejects(client.events.list("t").next(), UnavailableError);
  assert.equal(isPartial([]), false);
});

test("calls about one event work whatever the option", async (t) => {
  for (const allowPartial of [false, true]) {
    const client = await outage(t, allowPartial);
    assert.ok(isPartial(await client.events.get("t", "a")));
    await client.events.move("t", "a", { in: "2h" });
    await client.events.cancel("t", "a");
  }
});

test("a replacement asks to be partial only with its option", async (t) => {
  const wishes: unknown[] = [];
  const { url } = await receiver(t, ({ headers }, response) => {
    wishes.push(headers["chronon-allow-partial"]);
    return response.end(JSON.stringify({ ...ROW, unavailable_partitions: DOWN }));
  });
  const client = new Chronon({ urls: url, allowPartial: true });
  await client.events.replace("t", "a", "");
  assert.ok(isPartial(await client.events.replace("t", "a", "", { partial: true })));
  assert.deepEqual(wishes, [undefined, "true"]);
});

test("a tail follows an outage only with the option", async (t) => {
  await assert.rejects((await outage(t)).tail("t"), UnavailableError);
  const frames = [DOWN, []].map(
    (ids) => `event: outage\ndata: {"unavailable_partitions":[${ids.join()}]}\n\ndata: {"topic":"t"}\n\n`,
  );
  const { url } = await receiver(t, (_, response) =>
    response
      .writeHead(200, { "content-type": "text/event-stream" })
      .end(`event: ready\ndata: {}\n\n${frames.join("")}event: end\ndata: {}\n\n`),
  );
  const tail = await new Chronon({ urls: url, allowPartial: true }).tail("t");
  const seen = [];
  for await (const event of tail) seen.push([event.topic, ...tail.unavailablePartitions]);
  assert.deepEqual(seen, [["t", ...DOWN], ["t"]]);
});

test("a list of schedules follows its pages", async (t) => {
  const { url } = await receiver(t, ({ path }, response) => {
    const [name, next] = path.includes("page=b") ? ["b", null] : ["a", "b"];
    return response.end(JSON.stringify({ schedules: [{ topic: "t", name }], next_page: next }));
  });
  const names = (await new Chronon({ urls: url }).schedules.list("t")).map(({ name }) => name);
  assert.deepEqual(names, ["a", "b"]);
});
