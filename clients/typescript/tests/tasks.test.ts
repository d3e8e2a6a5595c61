/** Declaring, calling and dispatching tasks, within the test's process. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { GiveUpError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, newTopic } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

function parseUser(args: unknown): { user: number } {
  const { user } = args as { user?: unknown };
  if (typeof user !== "number") throw new Error("user must be a number");
  return { user };
}

test("tasks are called now, later and by cron", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const seen: unknown[] = [];
  const send = tasks.task("send", ({ to }: { to: string }, { attempt }) => seen.push([to, attempt]));
  const report = tasks.task("report", () => Promise.resolve(), { cron: "@every 1d" });
  await send.enqueue({ to: "Ada" }, { id: "once" });
  await send.enqueue({ to: "Ada" }, { id: "once" });
  await send.enqueue({ to: "Bo" }, { in: "1d" });
  await report.enqueue();
  assert.equal(await tasks.drain(), 2);
  assert.equal(await tasks.drain(), 0);
  await node.advance("3d");
  assert.equal(await tasks.drain(), 4);
  assert.deepEqual(seen.flat(), ["Ada", 1, "Bo", 1]);
  const { meta, payload } = await client.events.get(tasks.topic, "once");
  assert.deepEqual([meta?.task, payload], ["send", { to: "Ada" }]);
  assert.equal((await client.groups.get(tasks.topic, "workers")).maxAttempts, 10);
  await client.schedules.delete(tasks.topic, "report");
});

test("bad arguments and declarations are refused", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const store = tasks.task("store", (args: { value: unknown }) => args);
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const value of [new Date(), new Map(), NaN, 1n, [undefined], () => {}, Symbol(), cycle]) {
    await assert.rejects(store.enqueue({ value }), /task "store": args\.value/);
  }
  // @ts-expect-error The arguments are an object.
  await assert.rejects(store.enqueue(7), /one plain object/);
  // @ts-expect-error The option is `in`.
  await assert.rejects(store.enqueue({ value: 1 }, { delay: "1s" }), /not "delay"/);
  const greet = tasks.task("greet", ({ user }) => user, { parse: parseUser });
  // @ts-expect-error The type comes from `parse`.
  await assert.rejects(greet.enqueue({ user: "7" }), /task "greet".*must be a number/);
  assert.throws(() => tasks.task("store", () => {}), /already has/);
  assert.throws(() => tasks.task("a b", () => {}), /cannot name/);
  assert.throws(() => tasks.task("a", () => {}, { cron: "@daily", parse: parseUser }), /do not fit/);
  assert.equal((await client.topics.get(tasks.topic)).counters.publishedTotal, 0);
});

test("a call is retried up to the limit, unless it gives up or is no call", async () => {
  const tasks = new Tasks(await newTopic(client), { client, maxAttempts: 2, backoff: "1h" });
  const charge = tasks.task("charge", ({ isFinal }: { isFinal: boolean }) => {
    throw isFinal ? new GiveUpError("no card") : new Error("timeout");
  });
  await charge.enqueue({ isFinal: true }, { id: "final" });
  await client.publish(tasks.topic, '{"isFinal": false}', { id: "retried", meta: { task: "charge" } });
  await client.publish(tasks.topic, [], { id: "list", meta: { task: "charge" } });
  await client.publish(tasks.topic, {}, { id: "unnamed" });
  await assert.rejects(tasks.drain());
  await node.advance("2h");
  await assert.rejects(tasks.drain(), /timeout/);
  const letters = await collect(client.deadLetters.list(tasks.topic, "workers"));
  const attempts = Object.fromEntries(letters.map(({ id, attempts }) => [id, attempts]));
  assert.deepEqual(attempts, { final: 1, retried: 2, list: 1, unnamed: 1 });
});

test("a call of a newer version waits for its worker", async () => {
  const topic = await newTopic(client);
  const older = new Tasks(topic, { client, backoff: "1ms", maxBackoff: "1ms" });
  const newer = new Tasks(topic, { client, maxAttempts: 20 });
  older.task("changed", () => {}, { parse: parseUser });
  for (const id of ["changed", "added"]) await newer.task(id, () => {}).enqueue(undefined, { id });
  await assert.rejects(older.drain(), { name: "UnknownCallError" });
  for (const id of ["changed", "added"]) {
    const { deliveries, attempts } = await client.events.get(topic, id);
    assert.ok(Number(deliveries[0].time) - Number(attempts[0].at) >= 14_000);
  }
  await node.advance("1h");
  assert.equal(await newer.drain(), 2);
  assert.equal((await client.groups.get(topic, "workers")).maxAttempts, 20);
});
