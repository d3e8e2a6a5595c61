/** Fan-outs, chains, and the limits and counters of tasks. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { type Call, CallFailedError, GiveUpError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";
import { z } from "zod";

import { collect, newTopic } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

async function shop() {
  const tasks = new Tasks(await newTopic(client), { client, backoff: "1h" });
  const seen: string[] = [];
  const price = tasks.task(
    "price",
    ({ item }: { item: string }, { attempt }) => {
      seen.push(item);
      if (item === "lost") throw new GiveUpError("no such item");
      if (item === "slow" && attempt === 1) throw new Error("no answer");
      return BigInt(item.length);
    },
    { result: z.bigint() },
  );
  const total = tasks.task("total", async (_: void, delivery) => {
    seen.push("total");
    const parts = await tasks.parts(delivery, price);
    return parts.map((part) =>
      part.error ? `${part.state}: ${part.error.name}` : Number(part.result * 10n),
    );
  });
  const double = tasks.task("double", async (_: void, delivery) => {
    seen.push("double");
    const { result, error } = await tasks.previous(delivery);
    if (error) throw error;
    return Number(result) * 2;
  });
  const prices = (...items: string[]) => items.map((item) => price.prepare({ item }));
  return { tasks, seen, price, prices, total, double };
}

test("the final step runs once, after all parts, and reads their results and failures", async () => {
  const { tasks, seen, prices, total } = await shop();
  const start = () => tasks.fanOut(prices("slow", "lost", "tea"), { then: total.prepare(), id: "order" });
  await start();
  await assert.rejects(tasks.drain(), /no answer/);
  const call = await start();
  assert.deepEqual(seen, ["slow", "lost", "tea"]);
  assert.equal(await tasks.advance("2h"), 2);
  assert.deepEqual(await call.result(), [40, "dead: CallFailedError", 30]);
  const empty = await tasks.fanOut([], { then: total.prepare() });
  await tasks.drain();
  assert.deepEqual(await empty.result(), []);
});

test("a fan-out with a foreign part sends no final step", async () => {
  const { tasks, price, prices, total } = await shop();
  await price.enqueue({ item: "other" }, { id: "order:1" });
  await assert.rejects(tasks.fanOut(prices("a", "b"), { then: total.prepare(), id: "order" }), /"order:1"/);
  await assert.rejects(client.events.get(tasks.topic, "order"), { name: "NotFoundError" });
  const tooMany = Array(10_001).fill(price.prepare({ item: "a" })) as ReturnType<typeof prices>;
  await assert.rejects(tasks.fanOut(tooMany, { then: total.prepare() }), /at most 10000/);
  // @ts-expect-error A step takes no delay.
  assert.throws(() => total.prepare(undefined, { in: "1h" }), /not "in"/);
});

test("a chain passes results on, and ends at a failure", async () => {
  const { tasks, seen, price, double } = await shop();
  const start = (item: string) => tasks.chain([price.prepare({ item }), double.prepare(), double.prepare()]);
  const call: Call<number> = await start("slow");
  await assert.rejects(tasks.advance("2h"), /no answer/);
  assert.equal(await call.result(), 16);
  const broken = await start("lost");
  await assert.rejects(tasks.drain(), /no such item/);
  await assert.rejects(
    broken.result(),
    (error) => error instanceof CallFailedError && /previous step/.test(error.message),
  );
  assert.deepEqual(seen, ["slow", "slow", "double", "double", "lost"]);
});

test("a cancel takes all steps", async () => {
  const { tasks, prices, total } = await shop();
  for (const call of [
    await tasks.fanOut(prices("a", "b"), { then: total.prepare() }),
    await tasks.chain(prices("a", "b", "c")),
  ]) {
    assert.equal(await call.cancel(), "waiting");
    await assert.rejects(call.cancel(), { name: "NotScheduledError" });
  }
  assert.equal(await tasks.drain(), 0);
  assert.deepEqual(await collect(client.deadLetters.list(tasks.topic, "workers")), []);
});

test("limits and counters name their tasks as they are written", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const send = tasks.task("send_mail", () => {});
  await tasks.drain();
  const limits = { tasks: { send_mail: { rate: "1/1h" } }, flows: { big_shop: { concurrency: 2 } } };
  await client.groups.setLimits(tasks.topic, "workers", limits);
  const shown = await client.groups.getLimits(tasks.topic, "workers");
  assert.deepEqual([shown.tasks?.send_mail.rate, shown.flows?.big_shop.concurrency], ["1/1h", 2]);
  await send.enqueueMany([{}, {}]);
  assert.equal(await tasks.drain(), 1);
  const { waitingSince, tasks: counters } = await client.groups.tasks(tasks.topic, "workers");
  assert.ok(waitingSince instanceof Date);
  assert.deepEqual(
    [counters[0].name, counters[0].succeeded, typeof counters[0].meanMs],
    ["send_mail", 1, "number"],
  );
});
