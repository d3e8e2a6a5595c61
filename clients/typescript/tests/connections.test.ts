/** The client's own HTTP/1.1, against a server that writes given bytes. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { promisify } from "node:util";

import { Chronon, type ClientOptions, UnavailableError } from "chronon-client";

import { collect, receiver, WAIT_MS_MAX, waitFor } from "./servers.js";

type Answer = (socket: Socket) => unknown;

const OK = "HTTP/1.1 200 OK\r\n";
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n\r\n`;
const BODY = '{"name":"é€"}';

function sized(body: string, headers = ""): string {
  return `${OK}${headers}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
}

/** Gives each request the next of the answers. */
async function rawServer(t: TestContext, answers: Answer[], options: ClientOptions = {}) {
  const sockets: Socket[] = [];
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.push(socket);
    // The client resets a connection whose response it refuses.
    socket.on("error", () => socket.destroy()).on("data", () => void answers.shift()?.(socket));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const urls = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = new Chronon({ urls, timeoutMs: WAIT_MS_MAX, retryForMs: 0, ...options });
  return { client, sockets, ask: async () => (await client.topics.get("é€")).name };
}

test("each framing of a body is read, however the bytes are split", async (t) => {
  const responses = [
    sized(BODY),
    `HTTP/1.1 103 Early Hints\r\nContent-Length: 1\r\n\r\n${sized(BODY)}`,
    `${CHUNKED}B;note=1\r\n{"name":"é\r\n5\r\n€"}\r\n0\r\nExpires: 0\r\n\r\n`,
    `HTTP/1.0 200\r\n\r\n${BODY}`,
  ];
  for (const response of responses) {
    const trickle: Answer = async (socket) => {
      for (const byte of Buffer.from(response)) {
        socket.write(Uint8Array.of(byte));
        await nextTurn();
      }
      socket.end();
    };
    for (const answer of [trickle, (socket: Socket) => socket.end(response)]) {
      const { ask } = await rawServer(t, [answer]);
      assert.equal(await ask(), "é€");
    }
  }
});

test("a response that is cut or ambiguous is an error", async (t) => {
  const causes = new Map([
    ["", /was closed/],
    [OK, /was closed/],
    [sized(BODY).slice(0, -1), /was closed/],
    [`${CHUNKED}10\r\n${BODY}\r\n`, /was closed/],
    ["SSH-2.0-OpenSSH\r\n", /no status line/],
    [`${OK}nameless\r\n\r\n`, /has no name/],
    [`${OK}Long: ${"x".repeat(1 << 16)}`, /exceed 64 KiB/],
    [`${OK}Content-Length: -1\r\n\r\n`, /not one number/],
    [sized(BODY, "Content-Length: 1\r\n"), /not one number/],
    [sized(BODY, "Transfer-Encoding: chunked\r\n"), /both chunks and/],
    [`${OK}Transfer-Encoding: gzip\r\n\r\n`, /not chunked/],
    [`${CHUNKED}x\r\n`, /has no size/],
    [`${CHUNKED}1\r\nab\r\n`, /longer than its size/],
    [sized(BODY) + sized(BODY), /after its end/],
  ]);
  for (const [response, message] of causes) {
    const { ask } = await rawServer(t, [(socket) => socket.end(response)]);
    await assert.rejects(ask(), { name: UnavailableError.name, code: "connection", message });
  }
});

test("a connection serves further requests until the server ends it", async (t) => {
  const large = JSON.stringify({ name: "é€", padding: "x".repeat(1 << 20) });
  const responses = [sized(large), sized(BODY, "Connection: close\r\n"), sized(BODY), sized(BODY)];
  const answers = responses.map((response) => (socket: Socket) => socket.write(response));
  const { ask, sockets } = await rawServer(t, answers);
  await ask();
  await ask();
  assert.equal(sockets.length, 1);
  await ask();
  assert.equal(sockets.length, 2);
  sockets[1].write("HTTP/1.1 408 Request Timeout\r\n\r\n");
  await waitFor(() => sockets[1].destroyed);
  assert.equal(await ask(), "é€");
  assert.equal(sockets.length, 3);
});

test("a request that times out closes its connection, so its answer reaches no other", async (t) => {
  const { ask, sockets } = await rawServer(t, [], { timeoutMs: 50 });
  await assert.rejects(ask(), { code: "timeout" });
  await waitFor(() => sockets[0]?.destroyed);
});

test("a tail that is not read holds the server up, and then goes on", async (t) => {
  const event = `data: ${JSON.stringify({ topic: "t", id: "x".repeat(1 << 20) })}\n\n`;
  const count = 64;
  const stream: Answer = (socket) => {
    socket.write(`${OK}Content-Type: text/event-stream\r\n\r\nevent: ready\ndata: {}\n\n`);
    for (let index = 0; index < count; index++) socket.write(event);
    socket.write("event: end\ndata: {}\n\n");
  };
  const { client, sockets } = await rawServer(t, [stream]);
  const tail = await client.tail("t");
  for (let turn = 0; turn < 1000; turn++) await nextTurn();
  assert.ok(sockets[0].writableLength > 0);
  assert.equal((await collect(tail)).length, count);
});

test("requests follow NODE_USE_ENV_PROXY, and an agent of the program", async (t) => {
  const { url, requests } = await receiver(t, (_, response) => response.end('{"name":"t"}'));
  const node = await receiver(t);
  const program = `new (require("chronon-client").Chronon)().topics.get("t")`;
  const env = { CHRONON_URL: node.url, NODE_USE_ENV_PROXY: "1", HTTP_PROXY: url };
  await promisify(execFile)(process.execPath, ["-e", program], { env });
  assert.equal(requests[0].path, `${node.url}/v1/topics/t`);

  const original = http.globalAgent;
  t.after(() => (http.globalAgent = original));
  http.globalAgent = new (class extends http.Agent {})();
  const { mock } = t.mock.method(http.globalAgent, "createConnection");
  await new Chronon({ urls: url }).topics.get("t");
  assert.equal(mock.callCount(), 1);
});
