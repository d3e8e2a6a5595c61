/** Tests long calls that run as jobs, against a mock of a load balancer. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Chronon, ChrononError, NotFoundError, UnavailableError } from "chronon-client";

import { problem, receiver, waitFor } from "./servers.js";

const RESULT = { matched: 2, redriven: 2, letters: ["1000:1", "1000:2"] };
const OTHER_NODE = problem(503, "unavailable", "elsewhere", 60_000);
const OLDER_NODE = problem(404, "no_route", "never");

const job = (state: string, result: unknown = null) => ({ id: "1-a", state, result, status: 200 });

/** Starts a job, and answers each request about it with the next of `answers`. The last one stays. */
async function balancer(t: TestContext, ...answers: { status: number }[]) {
  const { url, requests } = await receiver(t, ({ method, headers }, response) => {
    if (method === "POST") {
      return response
        .writeHead(headers.prefer === "respond-async" ? 202 : 504)
        .end(JSON.stringify(job("running")));
    }
    const [answer] = answers.length > 1 ? answers.splice(0, 1) : answers;
    return response.writeHead(answer.status).end(JSON.stringify(answer));
  });
  const other = await receiver(t);
  const { deadLetters } = new Chronon({ urls: [url, other.url] });
  return { deadLetters, methods: () => requests.map(({ method }) => method) };
}

test("a redrive polls its job past other nodes", async (t) => {
  const answers = [OTHER_NODE, job("running"), OLDER_NODE, job("succeeded", RESULT)];
  const { deadLetters, methods } = await balancer(t, ...answers);
  assert.deepEqual(await deadLetters.redrive("t", "g", { all: true }), RESULT);
  assert.deepEqual(methods(), ["POST", "GET", "GET", "GET", "GET"]);
});

test("a job that fails or is forgotten is not repeated", async (t) => {
  for (const [answer, kind, maybeApplied] of [
    [job("failed", problem(404, "not_found", "never")), NotFoundError, false],
    [job("failed", problem(503, "unavailable", "elsewhere")), UnavailableError, true],
    [job("cancelled"), ChrononError, true],
    [problem(404, "not_found", "never"), UnavailableError, true],
  ] as const) {
    const { deadLetters, methods } = await balancer(t, answer);
    const redrive = deadLetters.redrive("t", "g", { all: true });
    await assert.rejects(redrive, (error) => error instanceof kind && error.maybeApplied === maybeApplied);
    assert.deepEqual(methods(), ["POST", "GET"]);
  }
});

test("a signal stops the job", async (t) => {
  const { deadLetters, methods } = await balancer(t, job("running"));
  const controller = new AbortController();
  const redrive = deadLetters.redrive("t", "g", { all: true, signal: controller.signal });
  const aborted = waitFor(() => methods().includes("GET")).then(() => controller.abort());
  await assert.rejects(redrive, { name: "AbortError" });
  await aborted;
  assert.ok(methods().includes("DELETE"));
});

test("a node without jobs answers the call itself", async (t) => {
  const { url } = await receiver(t, (_, response) => response.end(JSON.stringify(RESULT)));
  assert.deepEqual(await new Chronon({ urls: url }).deadLetters.redrive("t", "g", { all: true }), RESULT);
});
