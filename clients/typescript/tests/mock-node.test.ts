/** Tests the requests that a client sends, against a mock of a node. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Chronon, type ClientOptions } from "chronon-client";

import { collect, problem, type Received, receiver, waitFor } from "./servers.js";

interface Body {
  settlements: { action: string; delivery_id: string }[];
  options: unknown;
  replace?: boolean;
  debounce?: boolean;
}

const TIME = "2030-01-01T00:00:00.123Z";
const HOOK = "http://127.0.0.1:8000/in";
const UNAVAILABLE = problem(503, "unavailable", "elsewhere");

const parse = ({ body }: Received) => JSON.parse(body.toString()) as Body;

/** Hands out one of `ready` for each claim, and never renews the delivery "stuck". */
async function mockNode(t: TestContext, options: ClientOptions = {}, topic = "t") {
  const ready: string[] = [];
  const faults: unknown[] = [];
  const renewal: { ok: boolean; lease_ms?: number } = { ok: true };
  const result = async (request: Received) => {
    switch (request.path.split("/").at(-1)) {
      case "clock":
        return { time: TIME };
      case "claim":
        // A node holds an idle claim, which keeps a consumer from spinning.
        await sleep(20);
        return {
          deliveries: ready
            .splice(0, 1)
            .map((id) => ({ topic, group: "g", id, delivery_id: id, lease_ms: 900 })),
        };
      case "settlements":
        return {
          results: parse(request).settlements.map((each) =>
            each.action === "renew" && each.delivery_id === "stuck"
              ? { ok: false, problem: UNAVAILABLE }
              : renewal,
          ),
        };
      case "webhooks":
        return { topic: "t", id: "a", status: "accepted", replaced: 1 };
      default:
        return {};
    }
  };
  const { url, requests } = await receiver(t, async (request, response) => {
    const fault = faults.shift();
    response.writeHead(fault ? 503 : 200).end(JSON.stringify(fault ?? (await result(request))));
  });
  const sentTo = (suffix: string) => requests.filter(({ path }) => path.endsWith(suffix));
  const renewed = () =>
    sentTo("/settlements").flatMap((request) => parse(request).settlements.map((each) => each.delivery_id));
  return { client: new Chronon({ urls: url, ...options }), ready, faults, sentTo, renewed, renewal };
}

test("renewals go on after the token function throws", async (t) => {
  const [failure, errors] = [new Error("the vault is down"), [] as unknown[]];
  let calls = 0;
  // The first call is that of the claim, and the second that of the first renewal.
  const token = () => (++calls === 2 ? Promise.reject(failure) : "token");
  const { client, ready, renewed } = await mockNode(t, { token });
  ready.push("a");
  const consumer = client.consume("t", "g", { untilIdle: true, onError: (error) => errors.push(error) });
  await consumer.run(() => waitFor(() => renewed().length > 0));
  assert.equal(errors[0], failure);
  assert.equal(renewed()[0], "a");
});

test("renewals follow a shortened lease", async (t) => {
  const { client, ready, renewed, renewal } = await mockNode(t);
  ready.push("a");
  renewal.lease_ms = 3;
  const began = performance.now();
  await client.consume("t", "g", { untilIdle: true }).run(() => waitFor(() => renewed().length >= 40));
  assert.ok(renewed().length >= 40);
  assert.ok(performance.now() - began < 11_000, "the delivery's own lease needs 12 s for these");
});

test("a failing renewal does not hold up the others", async (t) => {
  const { client, ready, renewed } = await mockNode(t, { retryForMs: 600_000 });
  ready.push("stuck");
  const consumer = client.consume("t", "g", { onError: () => {} });
  const handle = async ({ id }: { id: string }) => {
    if (id === "stuck") {
      await waitFor(() => renewed().length > 0);
      ready.push("other");
    }
    await waitFor(() => renewed().includes("other")).finally(() => consumer.stop());
  };
  await consumer.run(handle, { concurrency: 2 });
  assert.ok(renewed().includes("other"));
});

test("latest with a prefix becomes one fixed time", async (t) => {
  for (const [topics, from, sent] of [
    ["shop.*", "latest", TIME],
    [["mail", "shop.*"], "latest", TIME],
    [["mail", "shop"], "latest", "latest"],
    ["shop", "latest", "latest"],
    ["shop.*", "earliest", "earliest"],
  ] as const) {
    const { client, ready, sentTo } = await mockNode(
      t,
      {},
      [topics].flat().includes("shop.*") ? "shop.a" : "shop",
    );
    ready.push("a");
    await collect(client.consume(topics, "g", { from, ordered: true, untilIdle: true }));
    const expected = { from: sent, ordered: true };
    assert.deepEqual(
      sentTo("/claim").map((request) => parse(request).options),
      [expected, expected],
    );
    assert.equal(sentTo("/clock").length, sent === TIME ? 1 : 0);
  }
});

test("a consumer outlasts an outage of the clock", async (t) => {
  const { client, ready, faults, sentTo } = await mockNode(t, { retryForMs: 0 });
  ready.push("a");
  faults.push(UNAVAILABLE);
  const consumer = client.consume("t*", "g", { from: "latest", onError: () => {} });
  await consumer.run(() => consumer.stop());
  assert.equal(sentTo("/clock").length, 2);
});

test("a webhook is retried with replace, and not with debounce", async (t) => {
  const { client, faults, sentTo } = await mockNode(t);
  faults.push(UNAVAILABLE);
  assert.equal((await client.webhook(HOOK, "", { id: "a", replace: true })).replaced, 1);
  faults.push(UNAVAILABLE);
  const debouncing = client.webhook(HOOK, "", { id: "a", debounce: true });
  await assert.rejects(debouncing, { name: "UnavailableError", maybeApplied: true });
  const sent = sentTo("/webhooks").map(parse);
  assert.deepEqual(
    sent.map(({ replace, debounce }) => [replace, debounce]),
    [
      [true, undefined],
      [true, undefined],
      [undefined, true],
    ],
  );
});

test("replacing a webhook needs an id", async (t) => {
  const { client } = await mockNode(t);
  // @ts-expect-error The id is required.
  await assert.rejects(client.webhook(HOOK, "", { replace: true }), /need an id/);
  // @ts-expect-error The id is required.
  await assert.rejects(client.webhook(HOOK, "", { debounce: true }), /need an id/);
});
