/** A task and its caller get the types that they declare. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { ExactNumber, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";
import { z } from "zod";

import { newTopic } from "./servers.js";

const AT = new Date("2027-01-05T09:00:00.120Z");
const Order = z.object({ id: z.bigint(), at: z.date(), lines: z.array(z.object({ count: z.int() })) });

const node = await startNode();
const { client } = node;
after(node.stop);

test("arguments keep their types without a schema, and are plain JSON on the wire", async (t) => {
  t.mock.method(process, "emitWarning", () => {});
  const tasks = new Tasks(await newTopic(client), { client });
  const args = {
    at: AT,
    text: AT.toISOString(),
    "a/b": [{ id: 5n }, { id: 5 }, { id: 2n ** 70n }],
    nanoseconds: 1_799_999_999_123_456_800,
    price: new ExactNumber("19.99"),
  };
  const seen: unknown[] = [];
  const { id } = await tasks.task("take", (given: typeof args) => seen.push(given)).enqueue(args);
  await tasks.drain();
  assert.deepEqual(seen, [args]);
  const { data } = await client.events.get(tasks.topic, id);
  assert.match(
    Buffer.from(data ?? []).toString(),
    /^\{"at":"2027-01-05T09:00:00.120Z",.*\{"id":5\},\{"id":5\}/,
  );
});

test("a result without a schema has the type that JSON gives it", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const call = await tasks.task("stamp", () => ({ at: AT, id: 2n ** 62n + 1n })).enqueue();
  await tasks.drain();
  const result: { at: string; id: bigint | number } = await call.result();
  assert.deepEqual(result, { at: AT.toISOString(), id: 2n ** 62n + 1n });
});

test("schemas convert arguments and results, also those of another language", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const seen: unknown[] = [];
  const echo = tasks.task("echo", (order) => (seen.push(order), order), { args: Order, result: Order });
  const order = { id: 7n, at: AT, lines: [{ count: 2 }] };
  const call = await echo.enqueue(order);
  const foreign = '{"id": 7, "at": "2027-01-05T10:00:00.120000+01:00", "lines": [{"count": 2}]}';
  await client.publish(tasks.topic, foreign, { meta: { task: "echo" } });
  await tasks.drain();
  assert.deepEqual(seen, [order, order]);
  const result: z.infer<typeof Order> = await call.result();
  assert.deepEqual(result, order);
});

test("the priority of a task holds for the calls of another language", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const runs: string[] = [];
  tasks.task("plain", () => void runs.push("plain"));
  tasks.task("urgent", () => void runs.push("urgent"), { priority: 1 });
  for (const task of ["plain", "plain", "urgent"])
    await client.publish(tasks.topic, "{}", { meta: { task } });
  await tasks.drain();
  assert.deepEqual(runs, ["urgent", "plain", "plain"]);
});

test("a caller gives the input of a schema, and a transform runs once", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const args = z.object({ cents: z.string().transform((text) => Promise.resolve(Number(text) * 100)) });
  const result = z.number().transform((cents) => `${cents} ct`);
  const call = await tasks.task("double", ({ cents }) => cents * 2, { args, result }).enqueue({ cents: "3" });
  const silent = await tasks.task("silent", () => {}, { result: z.void() }).enqueue();
  await tasks.drain();
  const text: string = await call.result();
  assert.equal(text, "600 ct");
  assert.equal(await silent.result(), undefined);
});

test("a value that does not fit is named, and reaches neither the task nor its caller", async (t) => {
  const { mock } = t.mock.method(console, "error", () => {});
  const tasks = new Tasks(await newTopic(client), { client });
  const ship = tasks.task("ship", () => assert.fail("the task has run"), { args: Order });
  // @ts-expect-error The count is a number.
  const refused = ship.enqueue({ id: 1n, at: AT, lines: [{ count: "2" }] });
  await assert.rejects(refused, /"ship".*lines\[0\]\.count: /);
  for (const at of ["2027-01-05T09:00", "2027-02-30T09:00Z"]) {
    await client.publish(tasks.topic, { id: 1, at, lines: [] }, { meta: { task: "ship" } });
    await assert.rejects(tasks.drain(), { name: "UnknownCallError", message: /do not fit: at: [^;]*$/ });
  }
  await node.advance("2d");
  await assert.rejects(tasks.drain(), { name: "UnknownCallError" });
  // @ts-expect-error The result is a number.
  const count = tasks.task("count", () => "many", { result: z.number() });
  const call = await count.enqueue();
  assert.equal(await tasks.drain(), 1);
  await assert.rejects(call.result(), { name: "MissingResultError" });
  assert.match(mock.calls[0].arguments.join(" "), /task "count".*the result does not fit/);
  // @ts-expect-error A function is given as `parse`.
  assert.throws(() => tasks.task("a", () => {}, { args: () => {} }), /args must be a Standard Schema/);
});
