/** Options of events and calls, cancelling, limits, outcomes and results. */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type Call, CallFailedError, GiveUpError, type LeaseLostError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, problem, WAIT_MS_MAX } from "./servers.js";

const OPTIONS = {
  priority: 2,
  flow: "acme",
  maxAttempts: 4,
  backoff: "2s",
  maxBackoff: "1m",
  backoffJitter: 20,
  timeout: "30s",
};

const node = await startNode();
const { client } = node;
after(node.stop);

function optionsOf(model: object) {
  return Object.fromEntries(Object.entries(model).filter(([name]) => name in OPTIONS));
}

test("each way to publish takes the options", async () => {
  const topic = await newTopic(client);
  await client.publish(topic, "", { ...OPTIONS, timeout: { seconds: 30 } });
  await client.publishBatch(topic, [OPTIONS]);
  await client.transact({ events: [{ topic, ...OPTIONS }] });
  await client.events.replace(topic, "a", "", { debounce: true, maxWait: { minutes: 1 }, ...OPTIONS });
  const deliveries = await collect(client.consume(topic, "g", { untilIdle: true }));
  assert.deepEqual(deliveries.map(optionsOf), [OPTIONS, OPTIONS, OPTIONS, OPTIONS]);
  await client.schedules.set(topic, "s", "", { every: "1h", overlap: "skip", ...OPTIONS });
  assert.deepEqual(optionsOf(await client.schedules.get(topic, "s")), OPTIONS);
  await node.advance("2h");
  assert.equal((await client.schedules.runs(topic, "s"))[0].status, "skipped");
});

test("only the new cancel takes an event that is due", async () => {
  const topic = await newTopic(client);
  await client.publish(topic, "", { id: "a" });
  await assert.rejects(client.events.cancel(topic, "a"), { name: "NotScheduledError" });
  assert.equal(await client.events.cancelUnfinished(topic, "a"), "waiting");
});

test("a filter finds and cancels events", async () => {
  const topic = await newTopic(client);
  const meta = { kind: "mail", to: "a=b&c" };
  await client.publish(topic, "", { id: "a", in: "1d", flow: "acme", meta });
  await client.publish(topic, "", { id: "b", in: "1d", flow: "acme", meta: { kind: "mail" } });
  const { due } = await client.publish(topic, "", { id: "c", in: "9d" });
  const ids = async (filter = {}) => (await collect(client.events.list(topic, filter))).map(({ id }) => id);
  assert.deepEqual(await ids({ meta }), ["a"]);
  assert.deepEqual(await ids({ dueFrom: due }), ["c"]);
  assert.equal((await client.events.cancelMatching(topic, { all: true, dryRun: true })).matched, 3);
  assert.equal((await client.events.cancelMatching(topic, { flow: "acme" })).scheduled, 2);
  assert.deepEqual(await ids(), ["c"]);
});

test("an outcome has results and stack traces, and a group has limits and workers", async () => {
  const topic = await newTopic(client);
  await client.publish(topic, "", { id: "a" });
  for await (const delivery of client.consume(topic, "g", { worker: "w1" })) {
    assert.deepEqual(await client.groups.workers(topic, "g"), [{ name: "w1", open: 1 }]);
    if (delivery.attempt > 1) {
      await delivery.ack({ result: Uint8Array.of(255) });
      break;
    }
    await delivery.fail("no", { retryIn: "0s", stack: "at x" });
  }
  const { results, deliveries } = await client.events.outcome(topic, "a", { wait: "1m" });
  assert.deepEqual(results[0].result, Uint8Array.of(255));
  assert.equal(deliveries[0].attempts[0].stack, "at x");
  await client.groups.setLimits(topic, "g", { flowRate: "5/30s", timeout: { minutes: 1 } });
  const { flowRate, timeout } = await client.groups.getLimits(topic, "g");
  assert.deepEqual([flowRate, timeout], ["5/30s", "1m"]);
  await client.endpoints.set(topic, "e", `topic:${await newTopic(client)}`);
  await client.endpoints.setLimits(topic, "e", { flowConcurrency: 3 });
  assert.equal((await client.endpoints.getLimits(topic, "e")).flowConcurrency, 3);
});

test("handlers share a request, and a refused one loses no settlement", async (t) => {
  const topic = (await client.topics.create("shared", { partitions: 1 })).name;
  const proxy = await faultyProxy(t, node.url);
  await client.publishBatch(topic, [{}, {}]);
  let calls = 0;
  const handler = () => {
    if (++calls === 1) proxy.reply(413, problem(413, "too_large", "never"));
  };
  await proxy.client.consume(topic, "g", { untilIdle: true }).run(handler, { concurrency: 2 });
  const routes = proxy.requests.map(({ path }) => path.split("/").at(-1)).filter((name) => name !== "claim");
  assert.deepEqual(routes, ["settlements", "ack", "ack"]);
  assert.deepEqual([calls, (await client.groups.get(topic, "g")).lag], [2, 0]);
});

test("the return value of a task is its result, and a call overrides its options", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const describe = tasks.task(
    "describe",
    (_: void, { priority, flow }) => Promise.resolve({ at: "noon", max_size: priority, flow }),
    { priority: 4, flow: "acme" },
  );
  const call = await describe.enqueue(undefined, { priority: 1, flow: undefined });
  await assert.rejects(call.result({ timeoutMs: 50 }), { name: "TimeoutError" });
  await tasks.drain();
  const result: { at: string } = await call.result();
  assert.deepEqual(result, { at: "noon", max_size: 1, flow: "acme" });
  const { deliveries } = await client.events.outcome(call.topic, call.id);
  assert.match(String(deliveries[0].attempts[0].worker), new RegExp(`:${process.pid}:[0-9a-f]{8}$`));
});

test("a result that cannot be stored does not repeat the call", async (t) => {
  t.mock.method(console, "error", () => {});
  const tasks = new Tasks(await newTopic(client), { client, backoff: "1ms" });
  const values = ["x".repeat(70_000), new Map(), "\ud800"];
  const produce = tasks.task("produce", ({ index }: { index: number }) => values[index]);
  const calls = await Promise.all(values.map((_, index) => produce.enqueue({ index })));
  assert.equal(await tasks.drain(), values.length);
  for (const call of calls) await assert.rejects(call.result(), { name: "MissingResultError" });
});

test("a failed call throws with the stack of its worker", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const charge = tasks.task("charge", function chargeCard() {
    throw new GiveUpError("no card", { cause: new Error("expired") });
  });
  const call = await charge.enqueue();
  await assert.rejects(tasks.drain(), GiveUpError);
  const error: unknown = await call.result().catch((thrown: unknown) => thrown);
  assert.ok(error instanceof CallFailedError);
  assert.equal(error.state, "dead");
  assert.match(String(error.workerStack), /chargeCard[^]*Caused by: Error: expired/);
});

test("a cancel and a timeout abort the signal of a running task", async () => {
  const run = async (isCancelled: boolean) => {
    const tasks = new Tasks(await newTopic(client), { client, lease: "3s", maxAttempts: 1 });
    const hang = tasks.task("hang", async (_: void, { signal }) => {
      if (isCancelled) assert.equal(await call.cancel(), "running");
      await sleep(WAIT_MS_MAX, undefined, { signal });
    });
    const call: Call = await hang.enqueue(undefined, { timeout: isCancelled ? "1h" : "1s" });
    await assert.rejects(tasks.drain(), (error: LeaseLostError) => Boolean(error.cancelled) === isCancelled);
    await assert.rejects(call.result(), { state: isCancelled ? "cancelled" : "dead" });
  };
  await Promise.all([run(true), run(false)]);
});
