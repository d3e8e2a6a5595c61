// A user's test, which runs in the fresh npm project.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";

import { startNode } from "chronon-client/testing";

test("a webhook arrives after two weeks", { timeout: 120_000 }, async (t) => {
  const { client, advance, stop } = await startNode();
  t.after(stop);
  /** @type {unknown[]} */
  const bodies = [];
  const server = createServer(async (request, response) => {
    bodies.push(await json(request));
    response.end();
    server.emit("webhook");
  });
  const arrival = once(server, "webhook");
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

  await client.webhook(`http://127.0.0.1:${port}/`, { order: 7 }, { in: "14d" });
  await advance("13d");
  assert.deepEqual(bodies, []);
  await advance("1d");
  await arrival;
  assert.deepEqual(bodies, [{ order: 7 }]);
});
