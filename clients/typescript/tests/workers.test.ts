/** A worker outlives its jobs' failures and changes of its group and token, and ends only when it is idle. */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { AuthenticationError, Chronon, type Delivery, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, problem, spawnWorker, WAIT_MS_MAX, waitFor } from "./servers.js";

const EXPIRED = problem(401, "unauthenticated", "never");
const ONCE = { maxAttempts: 1, untilIdle: true, onError: () => {} };

const node = await startNode();
const { client } = node;
after(node.stop);

test("a cancelled call is told before the next of its flow starts", async (t) => {
  const topic = await newTopic(client);
  const proxy = await faultyProxy(t, node.url);
  const tasks = new Tasks(topic, { client, lease: "6s" });
  const deploy = tasks.task("deploy", () => false);
  await tasks.drain();
  await client.groups.setLimits(topic, "workers", { flowConcurrency: 1 });
  const first = await deploy.enqueue();
  const second = await deploy.enqueue();
  const program = `
    exports.tasks = new (require("chronon-client").Tasks)("${topic}", { lease: "6s" });
    let first;
    exports.tasks.task("deploy", (_, { signal }) => {
      if (first) return first.aborted;
      first = signal;
      console.error("started");
      return require("node:events").once(signal, "abort");
    });`;
  const worker = spawnWorker(t, program, { CHRONON_URL: proxy.url }, ["--concurrency", "2"]);
  await waitFor(() => worker.log().includes("started"));
  await first.cancel();
  proxy.delayAnswer(100);
  assert.equal(await second.result({ timeoutMs: WAIT_MS_MAX }), true);
});

test("any thrown value uses an attempt", async () => {
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const unprintable = Object.assign(new Error(), { message: Symbol() });
  const values: unknown[] = [
    undefined,
    null,
    "",
    1n,
    Symbol(),
    AbortSignal.abort().reason,
    unprintable,
    revoked.proxy,
  ];
  const topic = await newTopic(client);
  for (const index of values.keys()) await client.publish(topic, index);
  const { signal } = new AbortController();
  await client.consume<number>(topic, "g", { ...ONCE, signal }).run(({ payload }) => {
    throw values[payload];
  });
  assert.equal((await client.groups.get(topic, "g")).dead, values.length);
});

test("a handler that the consumer's signal aborts uses no attempt", async () => {
  const topic = await newTopic(client);
  await client.publish(topic);
  const shutdown = new AbortController();
  await client.consume(topic, "g", { ...ONCE, signal: shutdown.signal }).run(() => {
    shutdown.abort();
    return sleep(WAIT_MS_MAX, undefined, { signal: shutdown.signal });
  });
  assert.equal((await collect(client.consume(topic, "g", ONCE))).length, 1);
});

test("a worker follows a change of its group's options", async () => {
  const topic = await newTopic(client);
  await client.publishBatch(topic, [{}, {}]);
  const errors: unknown[] = [];
  const options = { ...ONCE, lease: "1m", ordered: true, onError: (error: unknown) => errors.push(error) };
  const leases = [];
  for await (const { leaseMs } of client.consume(topic, "g", options)) {
    leases.push(leaseMs);
    await client.groups.update(topic, "g", { maxAttempts: 10, lease: "2m" });
  }
  assert.deepEqual(leases, [60_000, 120_000]);
  assert.match(String(errors[0]), /going on with the current options/);
});

test("a tail outlives each of its tokens", async (t) => {
  const { url: urls, stop } = await startNode();
  t.after(stop);
  const issue = async (path: string, body = {}, headers = {}) => {
    const answer = await fetch(`${urls}/v1/${path}`, { method: "POST", body: JSON.stringify(body), headers });
    return ((await answer.json()) as { token: string }).token;
  };
  const adminToken = await issue("auth/enable");
  const admin = new Chronon({ urls, token: adminToken });
  await admin.topics.create("t");
  let issued = 0;
  const token = () => {
    issued += 1;
    const body = { identity: "reader", rights: [{ action: "manage", topics: "t" }], expires_in: "1h" };
    return issue("tokens", body, { authorization: `Bearer ${adminToken}` });
  };
  const events = (await new Chronon({ urls, token }).tail("t"))[Symbol.asyncIterator]();
  for (const count of [2, 3]) {
    await admin.clock.advance("2h");
    await waitFor(async () => {
      assert.equal((await admin.publish("t")).id, (await events.next()).value?.id);
      return issued >= count;
    });
  }
  await events.return();
});

test("a call asks a token function again once", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  for (let count = 0; count < 4; count++) proxy.reply(401, EXPIRED);
  await assert.rejects(new Chronon({ urls: proxy.url, token: "t" }).publish("t"), AuthenticationError);
  assert.equal(proxy.requests.length, 1);
  await assert.rejects(new Chronon({ urls: proxy.url, token: () => "t" }).publish("t"), AuthenticationError);
  assert.equal(proxy.requests.length, 3);
});

test("claims, renewals and settlements wait for a new token", async (t) => {
  const topic = await newTopic(client);
  await client.publish(topic, "", { id: "a" });
  const proxy = await faultyProxy(t, node.url);
  const expire = () => [1, 2, 3].forEach(() => proxy.reply(401, EXPIRED));
  const worker = new Chronon({ urls: proxy.url, token: () => "t" });
  for await (const { ack } of worker.consume(topic, "g", { ...ONCE, lease: "9s" })) {
    expire();
    await waitFor(() => proxy.requests.filter(({ path }) => path === "/v1/settlements").length >= 4);
    expire();
    await ack();
    expire();
  }
  assert.equal((await client.events.get(topic, "a")).state, "processed");
});

test("an empty claim with more is not idle", async (t) => {
  const topic = await newTopic(client);
  await client.publish(topic);
  const proxy = await faultyProxy(t, node.url);
  proxy.reply(200, { deliveries: [], more: true });
  const seen = await collect(proxy.client.consume(topic, "loop", ONCE));
  proxy.reply(200, { deliveries: [], more: true });
  await proxy.client.consume(topic, "run", ONCE).run((delivery) => seen.push(delivery));
  assert.equal(seen.length, 2);
});

test("untilIdle claims the event that a handler waits for", async () => {
  const topic = await newTopic(client);
  await client.publish(topic, "", { id: "parent" });
  let isFinished = false;
  const handle = async ({ id }: Delivery) => {
    if (id === "parent") {
      await client.publish(topic, "", { in: "1s" });
      await waitFor(() => isFinished);
    }
    isFinished = true;
  };
  await client.consume(topic, "g", ONCE).run(handle, { concurrency: 2 });
  assert.equal((await client.events.get(topic, "parent")).state, "processed");
});
