import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Chronon, type ClientOptions, NotScheduledError, UnavailableError } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { faultyProxy, freeAddresses, newTopic, problem, receiver, WAIT_MS_MAX, waitFor } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

test("a publish whose answer is lost is stored once", async (t) => {
  const [topic, proxy] = [await newTopic(client), await faultyProxy(t, node.url)];
  proxy.loseAnswer();
  assert.equal((await proxy.client.publish(topic, "a", { key: "k" })).status, "accepted");
  assert.deepEqual(proxy.requests[1].body, proxy.requests[0].body);
  assert.equal((await client.topics.get(topic)).counters.publishedTotal, 1);
});

test("a cancel or ack whose answer is lost succeeds", async (t) => {
  const [topic, proxy] = [await newTopic(client), await faultyProxy(t, node.url)];
  await client.publishBatch(topic, [{ id: "later", in: "1h" }, { id: "now" }]);
  proxy.loseAnswer();
  await proxy.client.events.cancel(topic, "later");
  proxy.loseAnswer();
  await assert.rejects(proxy.client.events.cancel(topic, "now"), NotScheduledError);
  for await (const delivery of proxy.client.consume(topic, "g")) {
    proxy.loseAnswer();
    await delivery.ack();
    break;
  }
  assert.equal((await client.events.get(topic, "later")).state, "cancelled");
  assert.equal((await client.events.get(topic, "now")).state, "processed");
});

test("a debounce is not repeated once it may have taken effect", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(429, problem(429, "over_quota", "later"));
  proxy.loseAnswer();
  const replacing = proxy.client.events.replace("t", "a", "", { debounce: true });
  await assert.rejects(replacing, { name: "UnavailableError", maybeApplied: true });
  assert.equal(proxy.requests.length, 2);
});

test("a retry waits as long as it is told", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(429, problem(429, "over_quota", "later", 400));
  proxy.reply(503, "from a load balancer", { "retry-after": "1" });
  await proxy.client.publish("t");
  const [first, second, third] = proxy.requests.map(({ at }) => at);
  assert.ok(second - first >= 400 && third - second >= 1000);
});

test("a batch retries only its transient failures", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(200, {
    results: [
      { topic: "t", id: "a", status: "accepted" },
      { problem: problem(503, "unavailable", "elsewhere") },
    ],
  });
  const receipts = await proxy.client.publishBatch("t", [{ id: "a" }, { id: "b" }]);
  assert.deepEqual(
    receipts.map(({ id }) => id),
    ["a", "b"],
  );
  assert.equal(proxy.requests[1].body.toString(), '{"events":[{"id":"b"}]}');
});

test("a client leaves an unavailable node and stays away", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(503, problem(503, "unavailable", "elsewhere", 600_000));
  const roaming = new Chronon({ urls: [proxy.url, node.url], timeoutMs: WAIT_MS_MAX });
  assert.equal((await roaming.publish("t")).status, "accepted");
  await roaming.clock.now();
  assert.equal(proxy.requests.length, 1);
});

test("a client leaves a frozen node, and a signal ends a call", async (t) => {
  const frozen = await receiver(t, () => undefined);
  const stop = new AbortController();
  const publishing = new Chronon({ urls: frozen.url }).publish("t", "", { signal: stop.signal });
  await waitFor(() => frozen.requests.length > 0);
  stop.abort();
  await assert.rejects(publishing, { name: "AbortError" });
  const roaming = new Chronon({ urls: [frozen.url, node.url], timeoutMs: 500, retryForMs: WAIT_MS_MAX });
  assert.ok((await roaming.clock.now()) instanceof Date);
});

test("retries end with an error that has the id", async () => {
  const urls = `http://${(await freeAddresses(1))[0]}`;
  await assert.rejects(new Chronon({ urls, retryForMs: 300 }).publish("t"), (error) => {
    return error instanceof UnavailableError && Boolean(error.eventId) && !error.maybeApplied;
  });
});

test("another kind of server is not retried", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(404, "<html>");
  await assert.rejects(proxy.client.topics.list(), { code: "bad_response" });
  assert.equal(proxy.requests.length, 1);
});

test("a bad URL or an unknown option is refused", () => {
  for (const urls of ["localhost:8080", "ftp://a", "http://u:p@a", "", []]) {
    assert.throws(() => new Chronon({ urls }), /URL/);
  }
  for (const options of [node.url, { url: node.url }]) {
    assert.throws(() => new Chronon(options as ClientOptions), /options urls/);
  }
});
