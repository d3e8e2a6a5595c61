/** An answer is the caller's own, and its numbers are exact. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Chronon, ExactNumber } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, faultyProxy, newTopic, receiver } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

async function readBack(payload: unknown) {
  const { id } = await client.publish("numbers", payload, { meta: { "content-type": "application/json" } });
  return (await client.events.get("numbers", id)).payload;
}

test("the answer to another request is refused", async (t) => {
  const topic = await newTopic(client);
  await client.publishBatch(topic, [{ id: "a", in: "9y" }, {}]);
  const { url: hook } = await receiver(t);
  const calls: ((caller: Chronon, id: string) => Promise<unknown>)[] = [
    (caller, id) => caller.publish(topic, "", { id }),
    (caller, id) => caller.publishBatch(topic, [{ id }]),
    (caller, id) => caller.transact({ events: [{ topic, id: `${id}2` }] }),
    (caller, id) => caller.webhook(hook, "", { id, in: "9y" }),
    (caller, id) => caller.events.get(topic, id),
    (caller, id) => caller.events.move(topic, id, { in: "8y" }),
    (caller, id) => caller.events.replace(topic, id, "", { in: "8y" }),
    (caller, id) => collect(caller.events.list(id === "a" ? topic : id)),
    (caller, id) => caller.events.cancel(topic, id),
    (caller, id) => caller.schedules.set(topic, id, "", { every: "99d" }),
    (caller, id) => caller.topics.create(topic + id),
    (caller, id) => collect(caller.consume(topic, id, { untilIdle: true })),
  ];
  for (const call of calls) {
    let first: string | undefined;
    const record = async (url: string, init: RequestInit) => {
      const response = await fetch(url, init);
      first ??= await response.clone().text();
      return response;
    };
    await call(new Chronon({ urls: node.url, fetch: record }), "a");
    const misled = new Chronon({ urls: node.url, fetch: () => Promise.resolve(new Response(first)) });
    await assert.rejects(call(misled, "b"), /belongs to another request/, String(call));
  }
});

test("a number changes its type only if it would be rounded", async () => {
  for (const text of ["9007199254740993", "-18446744073709551616", "1152921504606847000"]) {
    assert.deepEqual(await readBack(`{"n": ${text}}`), { n: BigInt(text) });
  }
  for (const text of ["0.1234567890123456789", "9007199254740993.0", "1e400", "-1E-400"]) {
    assert.deepEqual(await readBack(text), new ExactNumber(text));
  }
  const plain = "[9007199254740991, 100000000000000000000, 1.10, 0.10000000000000001, 1e300, 0e0]";
  assert.deepEqual(await readBack(plain), JSON.parse(plain));
  assert.throws(() => Number(new ExactNumber("1e400")), RangeError);
  assert.throws(() => new ExactNumber("1,5"), TypeError);
});

test("random numbers and texts read back as they were published", async () => {
  let seed = 1;
  const random = () => (seed = (seed * 48_271) % 2_147_483_647);
  const payload = Array.from({ length: 1000 }, () => {
    const integer = BigInt(random()) * 2n ** 64n + 1n;
    const key = Array.from({ length: 6 }, () => '"\\1e.:'[random() % 6]).join("");
    const double = random() / 7 / 10 ** (random() % 300);
    return { [key]: [integer, `${key} ${integer}`, new ExactNumber(`-0.${integer}`), double] };
  });
  assert.deepEqual(await readBack(payload), payload);
});

test("publishing an integer that may be rounded warns", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  await readBack({ user: 2 ** 60 });
  assert.match(String(mock.calls[0].arguments[0]), /user: .* publish a bigint/);
});

test("a fraction in a span is not cut", async (t) => {
  const proxy = await faultyProxy(t, node.url);
  await proxy.client.publish("spans", "", { in: { days: 4 / 3 }, ttl: { weeks: 1e-7 } });
  assert.match(proxy.requests[0].body.toString(), /"in":"1d 28800000ms","ttl":"61ms"/);
});
