import assert from "node:assert/strict";
import { after, test } from "node:test";

import { generateSecret, SignatureError, verifyWebhook } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { newTopic, receiver, waitFor } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

// The test vector of Standard Webhooks.
const SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const BODY = '{"test": 2432232314}';
const now = new Date(1614265330_000);
const HEADERS = {
  "Webhook-Id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
  "Webhook-Timestamp": "1614265330",
  "Webhook-Signature": "v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
};

test("any of several secrets verifies", () => {
  for (const headers of [HEADERS, new Headers(HEADERS)]) {
    assert.deepEqual(verifyWebhook(BODY, headers, [generateSecret(), SECRET], { now }).timestamp, now);
  }
});

test("a changed or stale request is refused", () => {
  assert.throws(() => verifyWebhook(`${BODY} `, HEADERS, SECRET, { now }), SignatureError);
  assert.throws(() => verifyWebhook(BODY, HEADERS, generateSecret(), { now }), SignatureError);
  for (const ms of [301_000, -301_000, NaN]) {
    assert.throws(
      () => verifyWebhook(BODY, HEADERS, SECRET, { now: new Date(Number(now) + ms) }),
      SignatureError,
    );
  }
  for (const name of Object.keys(HEADERS)) {
    for (const value of [undefined, "v1,ü"]) {
      assert.throws(
        () => verifyWebhook(BODY, { ...HEADERS, [name]: value }, SECRET, { now }),
        SignatureError,
      );
    }
  }
});

test("a parsed body and an empty secret are programming errors", () => {
  assert.throws(() => verifyWebhook(JSON.parse(BODY) as string, HEADERS, SECRET), /raw bytes/);
  for (const secrets of ["", [], "whsec_!"])
    assert.throws(() => verifyWebhook(BODY, HEADERS, secrets), TypeError);
});

test("a request of an advanced node verifies and decodes", async (t) => {
  const [topic, { url, requests }] = [await newTopic(client), await receiver(t)];
  const secrets = [generateSecret(), generateSecret()];
  await client.endpoints.set(topic, "e", `${url}/in`, { secrets });
  const meta = { OrderId: "7", "ship to": "Köln", rate: "100% sure", id: "1", Id: "2" };
  await node.advance("1h");
  const { due } = await client.publish(topic, "hi", { id: "größe", key: "k", meta });
  const { body, headers } = await waitFor(() => requests[0]);
  for (const secret of [...secrets, secrets[0].replace("=", "")]) {
    const webhook = verifyWebhook(body, headers, secret);
    assert.deepEqual(
      [webhook.topic, webhook.eventId, webhook.key, webhook.attempt],
      [topic, "größe", "k", 1],
    );
    assert.deepEqual([webhook.due, webhook.meta], [due, meta]);
  }
});

test("one call schedules a webhook", async (t) => {
  const { url, requests } = await receiver(t);
  const { topic, id } = await client.webhook(`${url}/in`, { a: 1 }, { headers: { "x-team": "a" }, in: "1d" });
  assert.equal((await client.events.get(topic, id)).state, "scheduled");
  await node.advance("1d");
  assert.deepEqual(
    requests.map(({ body, headers }) => [body.toString(), headers["x-team"]]),
    [['{"a":1}', "a"]],
  );
  // @ts-expect-error The id is required.
  await assert.rejects(client.webhook(`${url}/in`, "", { every: "1h" }), /needs an id/);
  assert.equal(
    (await client.webhook(`${url}/in`, "", { id: "r", every: "1h", count: 2 })).status,
    "recurring",
  );
  await node.advance("5h");
  assert.equal(requests.length, 3);
});

test("a webhook is replaced or debounced", async (t) => {
  const { url, requests } = await receiver(t);
  const schedule = async (body: string, options: { replace?: boolean; debounce?: boolean } = {}) => {
    const receipt = await client.webhook(`${url}/in`, body, { id: "replaced", in: "1h", ...options });
    return [receipt.status, receipt.replaced];
  };
  assert.deepEqual(await schedule("a"), ["accepted", 0]);
  assert.deepEqual(await schedule("b", { replace: true }), ["accepted", 1]);
  await node.advance("1h");
  assert.deepEqual(await schedule("c", { debounce: true }), ["accepted", 0]);
  assert.deepEqual(await schedule("d", { debounce: true }), ["accepted", 1]);
  await node.advance("1h");
  await waitFor(() => requests.length >= 2);
  assert.deepEqual(
    requests.map(({ body }) => body.toString()),
    ["b", "d"],
  );
});

test("signing a waiting webhook keeps its URL", async (t) => {
  const { url, requests } = await receiver(t);
  const { topic, id } = await client.webhook(`${url}/remind`, "", { in: "1h" });
  assert.ok((await client.endpoints.set(topic, "origin", { secrets: SECRET })).signed);
  await node.advance("1h");
  const { path, body, headers } = await waitFor(() => requests[0]);
  assert.equal(path, "/remind");
  assert.equal(verifyWebhook(body, headers, SECRET).eventId, id);
});
