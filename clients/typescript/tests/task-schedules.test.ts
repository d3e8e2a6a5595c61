/** Schedules follow the code that declares them. */

import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";

import { Chronon, PermissionDeniedError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { faultyProxy, newTopic, spawnWorker, waitFor } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

function version(topic: string, crons: Record<string, string>, own = client) {
  const tasks = new Tasks(topic, { client: own });
  for (const [name, cron] of Object.entries(crons)) tasks.task(name, () => {}, { cron });
  return tasks;
}

function startWorker(t: TestContext, topic: string, crons: Record<string, string>) {
  const program = `
    exports.tasks = new (require("chronon-client").Tasks)("${topic}");
    for (const [name, cron] of Object.entries(${JSON.stringify(crons)})) exports.tasks.task(name, () => {}, { cron });`;
  return spawnWorker(t, program, { CHRONON_URL: node.url }).child;
}

async function cronsOf(topic: string) {
  return Object.fromEntries((await client.schedules.list(topic)).map(({ name, cron }) => [name, cron]));
}

test("a schedule ends with its declaration, and one made by hand stays", async (t) => {
  const topic = await newTopic(client);
  const proxy = await faultyProxy(t, node.url);
  for (const name of ["manual", "report"]) await client.schedules.set(topic, name, {}, { cron: "0 0 1 1 *" });
  await version(topic, { purge: "0 1 1 1 *", report: "0 2 1 1 *" }).drain();
  await version(topic, { report: "0 2 1 1 *", purge: "0 1 1 1 *" }, proxy.client).drain();
  assert.ok(!proxy.requests.some(({ method, path }) => method === "PUT" && path.includes("/schedules/")));
  assert.deepEqual(await cronsOf(topic), { manual: "0 0 1 1 *", purge: "0 1 1 1 *", report: "0 2 1 1 *" });
  await version(topic, {}).drain();
  assert.deepEqual(await cronsOf(topic), { manual: "0 0 1 1 *" });
});

test("a rolling deployment changes a schedule once the old workers have gone", async (t) => {
  const topic = await newTopic(client);
  const older = startWorker(t, topic, { purge: "0 1 1 1 *", report: "0 2 1 1 *" });
  const workerCount = async () => (await client.groups.workers(topic, "workers").catch(() => [])).length;
  await waitFor(async () => (await workerCount()) === 1);
  startWorker(t, topic, { report: "0 3 1 1 *", added: "0 4 1 1 *" });
  await waitFor(async () => (await workerCount()) === 2);
  assert.deepEqual(await cronsOf(topic), { added: "0 4 1 1 *", purge: "0 1 1 1 *", report: "0 2 1 1 *" });
  older.kill("SIGTERM");
  await waitFor(async () => !("purge" in (await cronsOf(topic))));
  assert.deepEqual(await cronsOf(topic), { added: "0 4 1 1 *", report: "0 3 1 1 *" });
});

test("a schedule calls a task with its arguments and options", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const seen: unknown[] = [];
  const report = tasks.task(
    "report",
    (args: { tenant: bigint }, { priority }) => seen.push([args, priority]),
    {
      priority: 2,
    },
  );
  await report.schedule("report-7", { tenant: 7n }, { every: "1d", count: 2 });
  await tasks.advance("3d");
  assert.deepEqual(seen, Array(2).fill([{ tenant: 7n }, 2]));
});

test("a worker needs the right to schedule only for a change", async (t) => {
  const { url: urls, client: open, stop } = await startNode();
  t.after(stop);
  const issue = async (path: string, body = {}) => {
    const answer = await fetch(`${urls}/v1/${path}`, { method: "POST", body: JSON.stringify(body) });
    return new Chronon({ urls, token: ((await answer.json()) as { token: string }).token });
  };
  const withRights = (...actions: string[]) =>
    issue("tokens", {
      identity: actions.join("-"),
      rights: actions.map((action) => ({ action, topics: "shop" })),
    });
  const consumer = await withRights("consume");
  const scheduler = await withRights("consume", "schedule");
  await version("shop", { report: "0 1 1 1 *" }, open).drain();
  await issue("auth/enable");
  assert.equal(await version("shop", { report: "0 1 1 1 *" }, consumer).drain(), 0);
  await assert.rejects(version("shop", { report: "0 2 1 1 *" }, consumer).drain(), (error) => {
    return (
      error instanceof PermissionDeniedError &&
      /set the schedule "report".*right "schedule"/.test(error.message)
    );
  });
  await version("shop", { report: "0 2 1 1 *" }, scheduler).drain();
  assert.equal((await consumer.schedules.get("shop", "report")).cron, "0 2 1 1 *");
});
