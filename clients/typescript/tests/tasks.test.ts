/** Declaring, calling and dispatching tasks, within the test's process. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { GiveUpError, PostponeError, Tasks } from "chronon-client";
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
  for (const value of [new Date(NaN), new Map(), NaN, [undefined], () => {}, Symbol(), cycle]) {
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
  assert.throws(() => tasks.task("a", () => {}, { timeout: "soon" }), /timeout: "soon" is not a span/);
  assert.throws(() => tasks.task("a", () => {}, { maxAttempts: -1 }), /maxAttempts: -1/);
  await assert.rejects(store.enqueue({ value: 1 }, { meta: { task: "other" } }), /meta.task belongs/);
  await assert.rejects(store.enqueue({ value: 1 }, { replace: true }), /need an id/);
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

test("a call of a newer version waits for its worker, and uses no attempt", async () => {
  const topic = await newTopic(client);
  const older = new Tasks(topic, { client, maxAttempts: 1 });
  const newer = new Tasks(topic, { client, maxAttempts: 20 });
  older.task("changed", () => {}, { parse: parseUser });
  const attempts: number[] = [];
  for (const id of ["changed", "added"]) {
    await newer.task(id, (_: void, { attempt }) => attempts.push(attempt), { maxAttempts: 1 }).enqueue();
  }
  await assert.rejects(older.drain(), { name: "UnknownCallError" });
  await node.advance("1h");
  assert.equal(await newer.drain(), 2);
  assert.deepEqual(attempts, [1, 1]);
  assert.equal((await client.groups.get(topic, "workers")).maxAttempts, 20);
});

test("a call that no worker knows for a day becomes a dead letter", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  await client.publish(tasks.topic, {}, { id: "a", meta: { task: "gone" } });
  await node.advance("23h");
  await assert.rejects(tasks.drain(), { name: "UnknownCallError" });
  assert.notEqual((await client.events.get(tasks.topic, "a")).state, "dead");
  await node.advance("1h");
  await assert.rejects(tasks.drain(), { name: "UnknownCallError" });
  const [{ reason }] = await collect(client.deadLetters.list(tasks.topic, "workers"));
  assert.match(reason, /24 hours: this worker has no task "gone"/);
});

test("a task puts its call off without using an attempt", async () => {
  const tasks = new Tasks(await newTopic(client), { client, maxAttempts: 1 });
  let runs = 0;
  const poll = tasks.task("poll", async (_: void, { attempt, release }) => {
    runs += 1;
    if (runs === 1) throw new PostponeError({ hours: 2 });
    if (runs === 2) await release({ retryIn: "2h" });
    return attempt;
  });
  const call = await poll.enqueue();
  assert.deepEqual(
    [await tasks.advance("1h"), await tasks.advance("2h"), await tasks.advance("2h")],
    [1, 1, 1],
  );
  assert.equal(await call.result(), 1);
});

test("a worker reads a span as a node does", async () => {
  const topic = await newTopic(client);
  const spans = [
    "1m30s",
    "1 Minute, 30 Seconds",
    "1,5min",
    "+90000ms",
    "00:01:30",
    "PT1M30S",
    "p1dt12h",
    "1.5w",
  ];
  for (const span of spans) {
    const { due, id } = await client.publish(topic, "", { in: span });
    const { accepted } = await client.events.get(topic, id);
    assert.equal(
      Math.round((Number(due) - Number(accepted)) / 30_000) * 30_000,
      new PostponeError(span).delayMs,
      span,
    );
  }
  for (const span of ["", "10", "5M", "1h30", "1,500s", "-5m", "P", "5 parsecs", "2y"]) {
    assert.throws(() => new PostponeError(span), /delay: /, span);
  }
});

test("the options of a task hold for a call that lacks them", async () => {
  const tasks = new Tasks(await newTopic(client), { client, maxAttempts: 2, backoff: "1h" });
  const runs: Record<string, number> = {};
  const fail = (_: void, { id }: { id: string }) => {
    runs[id] = (runs[id] ?? 0) + 1;
    throw new Error("no answer");
  };
  tasks.task("once", fail, { maxAttempts: 1 });
  tasks.task("often", fail, { maxAttempts: 4, backoff: "10h", maxBackoff: "15h" });
  tasks.task("plain", fail);
  for (const task of ["once", "often", "plain"])
    await client.publish(tasks.topic, {}, { id: task, meta: { task } });
  await client.publish(tasks.topic, {}, { id: "own", meta: { task: "once" }, maxAttempts: 3 });
  await assert.rejects(tasks.advance("9h"), /no answer/);
  assert.deepEqual(runs, { once: 1, often: 1, plain: 2, own: 3 });
  await assert.rejects(tasks.advance("17h"), /no answer/);
  assert.equal(runs.often, 3);
  await assert.rejects(tasks.advance("9d"), /no answer/);
  assert.deepEqual(runs, { once: 1, often: 4, plain: 2, own: 3 });
  assert.equal((await client.groups.get(tasks.topic, "workers")).dead, 4);
});

test("a call whose last attempt has crashed does not run again, until it is redriven", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  let runs = 0;
  tasks.task("once", () => (runs += 1), { maxAttempts: 1 });
  await tasks.drain();
  await client.publish(tasks.topic, {}, { id: "a", meta: { task: "once" } });
  await fetch(`${node.url}/v1/topics/${tasks.topic}/groups/workers/claim`, { method: "POST" });
  await node.advance("1h");
  await assert.rejects(tasks.drain(), /has used its 1 attempts/);
  assert.deepEqual([runs, (await client.events.get(tasks.topic, "a")).state], [0, "dead"]);
  await client.deadLetters.redrive(tasks.topic, "workers", { all: true });
  await tasks.drain();
  assert.equal(runs, 1);
});

test("a timeout frees the slot of a call that hangs, and is its reason", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  tasks.task("hang", () => new Promise(() => {}), { timeout: "1s", maxAttempts: 1 });
  await client.publish(tasks.topic, {}, { id: "a", meta: { task: "hang" } });
  const call = await tasks.task("quick", () => "done").enqueue();
  await assert.rejects(tasks.drain(), { name: "AttemptTimeoutError" });
  assert.equal(await call.result(), "done");
  const [{ reason }] = await collect(client.deadLetters.list(tasks.topic, "workers"));
  assert.match(reason, /passed its timeout of 1 s/);
});

test("advance runs each call at its time", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const seen: string[] = [];
  const step = tasks.task("step", async ({ left }: { left: number }): Promise<void> => {
    seen.push("step");
    if (left > 1) await step.enqueue({ left: left - 1 }, { in: "3d" });
  });
  tasks.task("nightly", () => seen.push("night"), { cron: "@every 1d", overlap: "skip" });
  await step.enqueue({ left: 3 });
  assert.equal(await tasks.advance("7d"), 10);
  assert.equal(seen.join(" "), "step night night night step night night night step night");
  await client.schedules.delete(tasks.topic, "nightly");
});
