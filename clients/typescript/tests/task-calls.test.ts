/** Ids, replacements, bulk calls and shared requests. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { BatchError, DuplicateCallError, Tasks } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { faultyProxy, newTopic, waitFor } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

async function mailer(sender = client) {
  const tasks = new Tasks(await newTopic(client), { client: sender });
  const sent: string[] = [];
  const send = tasks.task("send", ({ text }: { text: string }) => sent.push(text));
  return { tasks, send, sent };
}

test("a call under a cancelled id is refused, unless it replaces", async () => {
  const { tasks, send, sent } = await mailer();
  await (await send.enqueue({ text: "14th" }, { id: "a", in: "14d" })).cancel();
  const refusal = { name: "DuplicateCallError", state: "cancelled", message: /replace/ };
  await assert.rejects(send.enqueue({ text: "14th" }, { id: "a", in: "21d" }), refusal);
  await send.enqueue({ text: "21st" }, { id: "a", in: "21d", replace: true });
  await tasks.advance("22d");
  assert.deepEqual(sent, ["21st"]);
  await assert.rejects(send.enqueue({ text: "late" }, { id: "a", replace: true }), DuplicateCallError);
});

test("an id is not shared by two tasks or two sets of arguments, but a repeat is harmless", async () => {
  const { tasks, send, sent } = await mailer();
  const print = tasks.task("print", ({ text }: { text: string }) => text);
  await send.enqueue({ text: "a" }, { id: "a" });
  await assert.rejects(print.enqueue({ text: "a" }, { id: "a" }), DuplicateCallError);
  await assert.rejects(send.enqueue({ text: "b" }, { id: "a" }), DuplicateCallError);
  await tasks.drain();
  assert.equal(await (await send.enqueue({ text: "a" }, { id: "a" })).result(), 1);
  const together = await Promise.allSettled(
    ["c", "c", "d"].map((text) => send.enqueue({ text }, { id: "c" })),
  );
  assert.deepEqual(
    together.map(({ status }) => status),
    ["fulfilled", "fulfilled", "rejected"],
  );
  await tasks.drain();
  assert.deepEqual(sent, ["a", "c"]);
});

test("a debounce runs the last call of each series", async () => {
  const { tasks, send, sent } = await mailer();
  const options = { id: "a", in: "1h", debounce: true, maxWait: "90m" };
  for (const text of ["a", "b", "c", "d"]) {
    await send.enqueue({ text }, options);
    await tasks.advance("40m");
  }
  await tasks.advance("1h");
  assert.deepEqual(sent, ["c", "d"]);
});

test("concurrent calls share a request, and a bad one fails alone", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const { tasks, send, sent } = await mailer(proxy.client);
  const texts = Array.from({ length: 100 }, (_, index) => String(index));
  proxy.loseAnswer();
  const calls = await Promise.all(texts.map((text) => send.enqueue({ text })));
  assert.equal(proxy.requests.length, 2);
  assert.ok(calls.every(({ status }) => status === "accepted"));
  for (const bad of [{ in: "soon" }, { priority: "high" as unknown as number }]) {
    const good = send.enqueue({ text: "good" });
    await assert.rejects(send.enqueue({ text: "bad" }, bad), { field: Object.keys(bad)[0] });
    await good;
  }
  tasks.client = client;
  await tasks.drain();
  assert.deepEqual(sent, [...texts, "good", "good"]);
});

test("a call does not wait for the stuck request of another", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  const { send } = await mailer(proxy.client);
  const release = proxy.hold();
  const stuck = send.enqueue({ text: "a" });
  await waitFor(() => proxy.requests.length > 0);
  assert.equal((await send.enqueue({ text: "b" })).status, "accepted");
  release();
  assert.equal((await stuck).status, "accepted");
});

test("enqueueMany checks all calls first, and tells which are refused", async () => {
  const { tasks, send, sent } = await mailer();
  await assert.rejects(
    send.enqueueMany([{ args: { text: "x" } }, { args: { text: NaN as never } }]),
    /args\.text/,
  );
  const [first] = await send.enqueueMany([{ args: { text: "a" }, id: "a", meta: { tenant: "acme" } }]);
  const error: unknown = await send
    .enqueueMany([{ args: { text: "b" } }, { args: { text: "c" }, id: "a" }])
    .catch((thrown: unknown) => thrown);
  assert.ok(error instanceof BatchError);
  assert.deepEqual(
    error.results.map((result) => result instanceof DuplicateCallError),
    [false, true],
  );
  await tasks.drain();
  assert.deepEqual([sent, await first.result()], [["a", "b"], 1]);
  assert.equal((await client.events.get(tasks.topic, "a")).meta?.tenant, "acme");
});
