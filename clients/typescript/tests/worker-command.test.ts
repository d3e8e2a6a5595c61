/** The command `chronon-worker`, as npm installs it, and handlers that block its event loop. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";

import { Chronon, LeaseLostError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import {
  collect,
  faultyProxy,
  freeAddresses,
  newTopic,
  problem,
  receiver,
  spawnWorker,
  waitFor,
} from "./servers.js";

const APP = `
  const { appendFileSync, existsSync } = require("node:fs");
  const { setTimeout: sleep } = require("node:timers/promises");
  const { Tasks } = require("chronon-client");
  const tasks = new Tasks(process.env.TOPIC, { maxAttempts: 1, lease: process.env.LEASE });
  const start = () => appendFileSync("started", "x");
  const block = () => {
    start();
    while (!existsSync("go")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  };
  tasks.task("block", block);
  tasks.task("stuck", block, { timeout: "1s" });
  tasks.task("hang", () => new Promise(start));
  tasks.task("deaf", () => new Promise(() => {}), { timeout: "1s" });
  tasks.task("wait", async () => {
    start();
    while (!existsSync("go")) await sleep(20);
    return process.pid;
  });
  tasks.task("quick", ({ id }) => ({ id }));
  tasks.task("reject", () => new Promise(() => void Promise.reject(new Error("not awaited"))));
  tasks.task("throw", () => new Promise(() => setTimeout(() => JSON.parse("{"))));
  tasks.task("exit", () => process.exit(3));
  tasks.task("crash", () => process.kill(process.pid, "SIGKILL"));
  tasks.task("transact", (_, delivery) => tasks.client.transact({ acks: [delivery] }));
  process.on("SIGUSR2", () => JSON.parse("{"));
  module.exports = { tasks };`;

const node = await startNode();
const { client } = node;
after(node.stop);

/** Publishes calls as another language would, and starts a worker. An id is its task's name, with any digits. */
async function startWorker(
  t: TestContext,
  ids: string[],
  flags: string[] = [],
  variables: Record<string, string> = {},
) {
  const topic = variables.TOPIC ?? (await newTopic(client));
  const publish = (id: string, payload = {}) =>
    client.publish(topic, payload, { id, meta: { task: id.replace(/\d+$/, "") } });
  for (const id of ids) await publish(id);
  const environment = { CHRONON_URL: node.url, TOPIC: topic, LEASE: "12s", ...variables };
  const { child, directory, log } = spawnWorker(t, APP, environment, flags);
  const started = join(directory, "started");
  const outcome = (id: string) => client.events.outcome(topic, id, { wait: "1m" });
  return {
    topic,
    child,
    publish,
    outcome,
    exit: once(child, "close"),
    log,
    go: () => writeFileSync(join(directory, "go"), ""),
    started: (count = 1) => waitFor(() => existsSync(started) && statSync(started).size >= count),
    reasonOf: async (id: string) => String((await outcome(id)).deliveries[0].attempts[0].reason),
    /** Takes the calls that are left, and returns their ids and attempts. */
    left: async () => {
      const deliveries = await collect(client.consume(topic, "workers", { untilIdle: true }));
      return deliveries.map(({ id, attempt }) => `${id}:${attempt}`).sort();
    },
  };
}

test("a blocked event loop keeps its lease, and finishes after SIGTERM", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const worker = await startWorker(t, ["block"], ["--grace-seconds=600"], { CHRONON_URL: proxy.url });
  await worker.started();
  worker.child.kill("SIGTERM");
  await waitFor(() => proxy.requests.some(({ path }) => path === "/v1/settlements"));
  worker.go();
  assert.deepEqual(await worker.exit, [0, null]);
  assert.equal((await worker.outcome("block")).status, "processed");
});

test("a block after other calls keeps the leases of all that run", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const worker = await startWorker(t, ["quick"], ["--concurrency=20"], { CHRONON_URL: proxy.url });
  await worker.outcome("quick");
  const ids = Array.from({ length: 19 }, (_, index) => `wait${index}`);
  for (const id of ids) await worker.publish(id);
  await worker.started(ids.length);
  await worker.publish("block");
  await waitFor(() => proxy.requests.some(({ body }) => String(body).match(/"renew"/g)?.length === 20));
  worker.go();
  for (const id of [...ids, "block"]) assert.equal((await worker.outcome(id)).status, "processed");
});

test("at the deadline, neither running nor waiting calls have used an attempt", async (t) => {
  const worker = await startWorker(t, ["hang1", "hang2", "hang3"], ["--grace-seconds=0.1"]);
  await worker.started();
  worker.child.kill("SIGTERM");
  assert.deepEqual(await worker.exit, [0, null]);
  assert.deepEqual(await worker.left(), ["hang1:1", "hang2:1", "hang3:1"]);
});

test("two signals at once are one request, and the probe shows the state", async (t) => {
  const [address] = await freeAddresses(1);
  const worker = await startWorker(
    t,
    ["wait", "quick"],
    ["--grace-seconds=600", `--health-port=${address.split(":")[1]}`],
  );
  const probe = async () => {
    const answer = await fetch(`http://${address}/health`);
    return [answer.status, await answer.json()];
  };
  await worker.started();
  assert.deepEqual(await probe(), [200, { status: "ok", running: 1 }]);
  worker.child.kill("SIGINT");
  worker.child.kill("SIGTERM");
  await waitFor(() => worker.log().includes("stopping"));
  assert.deepEqual(await probe(), [503, { status: "stopping", running: 1 }]);
  worker.go();
  assert.deepEqual(await worker.exit, [0, null]);
  assert.equal((await worker.outcome("wait")).status, "processed");
  assert.deepEqual(await worker.left(), ["quick:1"]);
});

test("a stray error or an exit fails only its own call", async (t) => {
  const worker = await startWorker(t, ["wait", "reject", "throw", "exit"], ["--concurrency=4"]);
  assert.match(await worker.reasonOf("reject"), /not awaited/);
  assert.match(await worker.reasonOf("throw"), /SyntaxError/);
  assert.match(await worker.reasonOf("exit"), /process.exit\(3\)/);
  // No call has caused this one, so the worker stops, after its running call.
  worker.child.kill("SIGUSR2");
  await waitFor(() => worker.log().includes("stopping"));
  worker.go();
  assert.deepEqual(await worker.exit, [1, null]);
  assert.equal((await worker.outcome("wait")).status, "processed");
  assert.match(worker.log(), /task "reject", call "reject", attempt 1: Error: not awaited/);
});

test("a call that blocks far beyond its timeout ends the worker, and costs the others nothing", async (t) => {
  const worker = await startWorker(t, ["wait"], ["--concurrency=2"], { LEASE: "6s" });
  await worker.started();
  await worker.publish("stuck");
  await worker.publish("quick");
  assert.deepEqual(await worker.exit, [null, "SIGKILL"]);
  assert.match(worker.log(), /task "stuck".*passed its timeout/);
  assert.match(await worker.reasonOf("stuck"), /passed its timeout/);
  assert.deepEqual(await worker.left(), ["quick:1", "wait:1"]);
});

test("a worker stops once too many calls have ignored their timeout", async (t) => {
  const worker = await startWorker(t, [], ["--concurrency=40"]);
  await client.publishBatch(worker.topic, Array(80).fill({ meta: { task: "deaf" } }));
  assert.deepEqual(await worker.exit, [1, null]);
  assert.match(worker.log(), /73 calls go on after their timeout/);
});

test("a child process that blocks or crashes is replaced, while the others go on", async (t) => {
  const worker = await startWorker(
    t,
    ["wait", "stuck", "crash", "transact"],
    ["--processes", "--concurrency=2"],
  );
  await worker.publish("quick", { id: 2n ** 62n + 1n });
  assert.match(await worker.reasonOf("stuck"), /passed its timeout/);
  assert.match(await worker.reasonOf("crash"), /ended with SIGKILL/);
  assert.deepEqual((await worker.outcome("quick")).results[0].result, { id: 2n ** 62n + 1n });
  assert.equal((await worker.outcome("transact")).status, "processed");
  worker.child.kill("SIGTERM");
  worker.go();
  // The pipe closes only once the children have gone too.
  assert.deepEqual(await worker.exit, [0, null]);
  const [{ result: pid }] = (await worker.outcome("wait")).results;
  assert.ok(typeof pid === "number" && pid !== worker.child.pid);
  assert.doesNotMatch(worker.log(), /"transact"/);
});

test("an idle worker is listed, and subscribes again after a cut", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const worker = await startWorker(t, [], [], { CHRONON_URL: proxy.url });
  const [listed] = await waitFor(async () => {
    const workers = await client.groups.workers(worker.topic, "workers").catch(() => []);
    return workers.length > 0 ? workers : undefined;
  });
  assert.match(listed.name, new RegExp(`:${worker.child.pid}:[0-9a-f]{8}$`));
  proxy.cutStreams();
  await waitFor(() => proxy.requests.filter(({ path }) => path.endsWith("/subscribe")).length > 1);
  await worker.publish("quick");
  assert.equal((await worker.outcome("quick")).status, "processed");
  assert.ok(!proxy.requests.some(({ path }) => path.endsWith("/claim")));
});

test("a worker changes its group's settings, and finds its stream behind a balancer", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const topic = await newTopic(client);
  await new Tasks(topic, { client, maxAttempts: 7 }).drain();
  const worker = await startWorker(t, ["hang1", "hang2"], ["--grace-seconds=0.1"], {
    CHRONON_URL: proxy.url,
    TOPIC: topic,
  });
  await worker.started();
  assert.equal((await client.groups.get(topic, "workers")).maxAttempts, 1);
  for (let count = 0; count < 4; count++) proxy.reply(503, problem(503, "unavailable", "elsewhere", 600_000));
  worker.child.kill("SIGTERM");
  assert.deepEqual(await worker.exit, [0, null]);
  assert.deepEqual(await worker.left(), ["hang1:1", "hang2:1"]);
});

test("a bad flag is named", async (t) => {
  for (const flag of ["--concurrency=1.5", "--health-port=0", "--health-host=::1"]) {
    const worker = await startWorker(t, [], [flag]);
    assert.deepEqual(await worker.exit, [2, null]);
    assert.ok(worker.log().includes(flag.split("=")[0]));
  }
});

test("a claim whose lease ended while the event loop was blocked reaches no handler", async (t) => {
  const { url: urls } = await receiver(t, ({ path }, response) => {
    const isClaim = path.endsWith("/claim");
    if (isClaim) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
    const deliveries = [{ topic: "t", group: "g", delivery_id: "a", lease_ms: 3000 }];
    const results = [{ ok: false, problem: problem(409, "lease_lost", "never") }];
    response.end(JSON.stringify(isClaim ? { deliveries } : { results }));
  });
  const errors: unknown[] = [];
  const onError = (error: unknown) => {
    errors.push(error);
    consumer.stop();
  };
  const consumer = new Chronon({ urls }).consume("t", "g", { onError });
  await consumer.run(() => assert.fail("the handler has run"));
  assert.ok(errors.some((error) => error instanceof LeaseLostError));
  assert.ok(!errors.some((error) => error instanceof assert.AssertionError));
});
