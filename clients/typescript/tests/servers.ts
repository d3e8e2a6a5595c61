/** Loopback servers for tests: a webhook receiver, a proxy with faults, and real nodes. */

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import {
  createServer,
  type IncomingHttpHeaders,
  request as httpRequest,
  type ServerResponse,
} from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { Chronon } from "chronon-client";

export interface Received {
  method: string;
  path: string;
  headers: IncomingHttpHeaders;
  body: Buffer;
  at: number;
}
type Answer = (request: Received, response: ServerResponse) => unknown;

const MODULES = fileURLToPath(new URL("../node_modules", import.meta.url));
export const WAIT_MS_MAX = 90_000;
export const BINARY = process.env.CHRONON_BINARY ?? "chronon";

export async function waitFor<T>(condition: () => T | Promise<T>): Promise<NonNullable<T>> {
  const deadline = performance.now() + WAIT_MS_MAX;
  for (;;) {
    const result = await condition();
    if (result) return result;
    assert.ok(performance.now() < deadline, `${condition.toString()} did not come true`);
    await sleep(25);
  }
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

export async function newTopic(client: Chronon): Promise<string> {
  return (await client.topics.create(`t-${randomUUID()}`)).name;
}

export function problem(status: number, code: string, retry: string, retryAfterMs?: number) {
  return { status, code, retry, detail: code, retry_after_ms: retryAfterMs };
}

/** Records requests, and answers 204. */
export async function receiver(
  t: TestContext,
  answer: Answer = (_, response) => response.writeHead(204).end(),
) {
  const requests: Received[] = [];
  const server = createServer((incoming, response) => {
    void buffer(incoming).then((body) => {
      const { method = "", url: path = "", headers } = incoming;
      const request = { method, path, headers, body, at: performance.now() };
      requests.push(request);
      return answer(request, response);
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}

/** Forwards to a node. Each fault answers one request instead. */
export async function faultyProxy(t: TestContext, target: string) {
  const faults: Answer[] = [];
  const send = async ({ method, path, body }: Received) => {
    const answer = await fetch(target + path, { method, body: body.length > 0 ? body : undefined });
    return { status: answer.status, text: await answer.text() };
  };
  const streams = new Set<ServerResponse>();
  const stream: Answer = ({ method, path, body }, response) => {
    const upstream = httpRequest(target + path, { method }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      pipeline(answer, response, () => streams.delete(response));
    });
    streams.add(response);
    upstream.on("error", () => response.destroy()).end(body);
  };
  const forward: Answer = async (request, response) => {
    if (request.path.endsWith("/subscribe")) return stream(request, response);
    const { status, text } = await send(request);
    response.writeHead(status).end(text);
  };
  const { url, requests } = await receiver(t, (request, response) =>
    (faults.shift() ?? forward)(request, response),
  );
  return {
    url,
    requests,
    client: new Chronon({ urls: url, timeoutMs: WAIT_MS_MAX, retryForMs: WAIT_MS_MAX }),
    cutStreams: () => streams.forEach((response) => response.destroy()),
    /** Holds up the next request, and returns the function that lets it go. */
    hold: () => {
      const { promise, resolve } = Promise.withResolvers<void>();
      faults.push((request, response) => promise.then(() => forward(request, response)));
      return resolve;
    },
    delayAnswer: (ms: number) =>
      faults.push(async (request, response) => {
        const { status, text } = await send(request);
        await sleep(ms);
        response.writeHead(status).end(text);
      }),
    loseAnswer: () => faults.push((request, response) => send(request).then(() => response.destroy())),
    reply: (status: number, body: unknown, headers = {}) =>
      faults.push((_, response) => response.writeHead(status, headers).end(JSON.stringify(body))),
  };
}

export async function freeAddresses(count: number): Promise<string[]> {
  const servers = Array.from({ length: count }, () => createTcpServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

/** A temporary directory, and a way to run nodes that end with the test. */
export function workspace(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "chronon-"));
  const running: { child: ChildProcess; closed: Promise<unknown> }[] = [];
  t.after(async () => {
    for (const { child } of running) child.kill("SIGKILL");
    await Promise.all(running.map(({ closed }) => closed));
    rmSync(directory, { recursive: true });
  });
  const serve = (args: string[]) => {
    const child = spawn(BINARY, ["serve", ...args], { stdio: "ignore" });
    running.push({ child, closed: once(child, "close") });
    return child;
  };
  return { directory, serve };
}

/** Runs `chronon-worker`, as npm installs it, on a CommonJS program. It ends with the test. */
export function spawnWorker(t: TestContext, program: string, variables: object, flags: string[] = []) {
  const { directory } = workspace(t);
  writeFileSync(join(directory, "app.cjs"), program);
  const child = spawn(join(MODULES, ".bin/chronon-worker"), ["app.cjs", ...flags], {
    cwd: directory,
    env: { ...process.env, NODE_PATH: MODULES, ...variables },
    stdio: ["ignore", "ignore", "pipe"],
  });
  t.after(() => child.kill("SIGKILL"));
  let log = "";
  child.stderr.on("data", (chunk) => (log += String(chunk)));
  return { child, directory, log: () => log };
}

/** Starts three nodes, and returns them with the primary of the most events groups first. */
export async function cluster(t: TestContext) {
  const { directory, serve } = workspace(t);
  const addresses = await freeAddresses(12);
  const peers = [1, 2, 3].map((id) => `${id}=${addresses[id * 4 - 4]}`).join(",");
  const nodes = ["1", "2", "3"].map((id) => {
    const [listen, http, grpc, requests] = addresses.splice(0, 4);
    const identity = ["--data-dir", join(directory, id), "--cluster", "test", "--node", id];
    execFileSync(BINARY, ["format", ...identity, "--voters", "1,2,3"]);
    const ports = ["--peers-listen", listen, "--http", http, "--grpc", grpc, "--requests", requests];
    return {
      id,
      url: `http://${http}`,
      child: serve([...identity, ...ports, "--http-api", "--peers", peers]),
    };
  });
  for (const { url } of nodes) await new Chronon({ urls: url, retryForMs: WAIT_MS_MAX }).topics.list();
  const primaries = await waitFor(async () => {
    const answer = await fetch(`${nodes[0].url}/v1/cluster`);
    const { groups = [] } = (await answer.json()) as { groups?: { kind: string; primary: string | null }[] };
    const ids = groups.filter(({ kind }) => kind === "events").map(({ primary }) => primary);
    return ids.length > 0 && ids.every(Boolean) ? ids : undefined;
  });
  const led = ({ id }: { id: string }) => primaries.filter((primary) => primary === id).length;
  return nodes.sort((a, b) => led(b) - led(a));
}
