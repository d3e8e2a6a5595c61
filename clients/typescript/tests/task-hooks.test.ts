/** Hooks, and the integrations that are built on them. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import * as Sentry from "@sentry/core";
import { ServerRuntimeClient } from "@sentry/core/server";
import { Tasks } from "chronon-client";
import { traceTasks } from "chronon-client/opentelemetry";
import { reportToSentry } from "chronon-client/sentry";
import { startNode } from "chronon-client/testing";

import { newTopic } from "./servers.js";

const node = await startNode();
const { client } = node;
after(node.stop);

test("hooks pass meta, and wrap a run in their order", async () => {
  const tasks = new Tasks(await newTopic(client), { client });
  const seen: unknown[] = [];
  const add = tasks.task("add", ({ n }: { n: number }) => (seen.push("task"), n + 1));
  tasks.onEnqueue((call) => (call.meta.user = `${call.meta.user}!`));
  for (const name of ["outer", "inner"]) {
    tasks.aroundRun(async ({ task, args, delivery }, next) => {
      seen.push([name, task, args, delivery.meta.user]);
      seen.push(await next());
    });
  }
  const call = await add.enqueue({ n: 1 }, { meta: { user: "ada" } });
  await tasks.drain();
  assert.deepEqual(seen, [
    ["outer", "add", { n: 1 }, "ada!"],
    ["inner", "add", { n: 1 }, "ada!"],
    "task",
    2,
    2,
  ]);
  assert.equal(await call.result(), 2);
});

test("a hook can neither skip a run nor hide its failure", async () => {
  const tasks = new Tasks(await newTopic(client), { client, maxAttempts: 1 });
  const fail = tasks.task("fail", () => Promise.reject(new Error("no card")));
  tasks.aroundRun(({ delivery }, next) => delivery.id === "hidden" && next().catch(() => {}));
  await fail.enqueue(undefined, { id: "hidden" });
  await assert.rejects(tasks.drain(), /no card/);
  await fail.enqueue(undefined, { id: "skipped" });
  await assert.rejects(tasks.drain(), /without calling next/);
});

test("a run is a span of its caller's trace", async () => {
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  const tasks = new Tasks(await newTopic(client), { client });
  traceTasks(tasks);
  const charge = tasks.task("charge", () => Promise.reject(new Error("no card")));
  const caller = await trace.getTracer("test").startActiveSpan("request", async (span) => {
    await charge.enqueue();
    return span.spanContext();
  });
  await assert.rejects(tasks.drain(), /no card/);
  const [span] = exporter.getFinishedSpans();
  assert.deepEqual(
    [span.name, span.spanContext().traceId, span.parentSpanContext?.spanId, span.status.code],
    ["run charge", caller.traceId, caller.spanId, SpanStatusCode.ERROR],
  );
});

test("Sentry gets a failure with the name of its task", async () => {
  const events: Sentry.Event[] = [];
  const sentry = new ServerRuntimeClient({
    dsn: "http://key@127.0.0.1/1",
    integrations: [],
    stackParser: () => [],
    transport: (options) => Sentry.createTransport(options, () => Promise.resolve({})),
    beforeSend: (event) => (events.push(event), null),
  });
  Sentry.setCurrentClient(sentry);
  const tasks = new Tasks(await newTopic(client), { client });
  reportToSentry(tasks, Sentry);
  await tasks.task("charge", () => Promise.reject(new Error("no card"))).enqueue();
  await assert.rejects(tasks.drain(), /no card/);
  await sentry.flush();
  const shown = events.map(({ tags, exception }) => [tags?.["chronon.task"], exception?.values?.[0].value]);
  assert.deepEqual(shown, [["charge", "no card"]]);
});
