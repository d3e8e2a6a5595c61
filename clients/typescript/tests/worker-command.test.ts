/** The command `chronon-worker`, as npm installs it, and handlers that block its event loop. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";

import { Chronon, LeaseLostError } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, problem, receiver, waitFor, workspace } from "./servers.js";

const MODULES = fileURLToPath(new URL("../node_modules", import.meta.url));
const APP = `
  const { existsSync, writeFileSync } = require("node:fs");
  const { Tasks } = require("chronon-client");
  const tasks = new Tasks(process.env.TOPIC, { maxAttempts: 1, lease: "12s" });
  tasks.task("block", () => {
    writeFileSync("started", "");
    while (!existsSync("go")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  });
  tasks.task("hang", () => new Promise(() => writeFileSync("started", "")));
  module.exports = { tasks };`;

const node = await startNode();
const { client } = node;
after(node.stop);

async function startWorker(t: TestContext, url: string, task: string, graceSeconds: number) {
  const topic = await newTopic(client);
  await client.publish(topic, {}, { id: "a", meta: { task } });
  const { directory } = workspace(t);
  writeFileSync(join(directory, "app.cjs"), APP);
  const child = spawn(join(MODULES, ".bin/chronon-worker"), ["app.cjs", `--grace-seconds=${graceSeconds}`], {
    cwd: directory,
    env: { ...process.env, CHRONON_URL: url, TOPIC: topic, NODE_PATH: MODULES },
    stdio: "ignore",
  });
  t.after(() => child.kill("SIGKILL"));
  const exit = once(child, "exit");
  await waitFor(() => existsSync(join(directory, "started")));
  return { topic, directory, child, exit };
}

test("a blocked event loop keeps its lease, and finishes after SIGTERM", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const { topic, directory, child, exit } = await startWorker(t, proxy.url, "block", 600);
  child.kill("SIGTERM");
  await waitFor(() => proxy.requests.some(({ path }) => path === "/v1/settlements"));
  writeFileSync(join(directory, "go"), "");
  assert.deepEqual(await exit, [0, null]);
  assert.equal((await client.events.get(topic, "a")).state, "processed");
});

test("unfinished work goes back at the deadline, and uses no attempt", async (t) => {
  const { topic, child, exit } = await startWorker(t, node.url, "hang", 0.1);
  child.kill("SIGTERM");
  assert.deepEqual(await exit, [0, null]);
  assert.equal((await collect(client.consume(topic, "workers", { untilIdle: true }))).length, 1);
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
