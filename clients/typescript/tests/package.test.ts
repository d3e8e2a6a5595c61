import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";

import { startNode } from "chronon-client/testing";

import { collect } from "./servers.js";

test("a month of a schedule happens in order", async (t) => {
  const { client, advance, stop } = await startNode();
  t.after(stop);
  const { next } = await client.schedules.set("reports", "daily", "", { cron: "0 9 * * *", count: 30 });
  await advance({ days: 30 });
  const deliveries = await collect(client.consume("reports", "test", { untilIdle: true }));
  const days = Array.from({ length: 30 }, (_, day) => new Date(Number(next[0]) + day * 86_400_000));
  assert.deepEqual(
    deliveries.map(({ due }) => due),
    days,
  );
});

test("a node that cannot start says why", async () => {
  await assert.rejects(startNode({ binary: "./none" }), /CHRONON_BINARY/);
  await assert.rejects(startNode({ args: ["--nonsense"] }), /--nonsense/);
});

test("CommonJS gets the same classes", async () => {
  for (const name of ["chronon-client", "chronon-client/testing"]) {
    const required = createRequire(import.meta.url)(name) as object;
    assert.deepEqual({ ...required }, { ...((await import(name)) as object) });
  }
});
