import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { AuthenticationError, Chronon, PermissionDeniedError, TlsError } from "chronon-client";
import { startNode } from "chronon-client/testing";

import { collect, freeAddresses, WAIT_MS_MAX, workspace } from "./servers.js";

test("a token gives only its rights", async (t) => {
  const { url: urls, client, stop } = await startNode();
  t.after(stop);
  const create = async (path: string, body = {}) => {
    const answer = await fetch(`${urls}/v1/${path}`, { method: "POST", body: JSON.stringify(body) });
    return ((await answer.json()) as { token: string }).token;
  };
  const token = await create("tokens", {
    identity: "shop",
    rights: [{ action: "publish", topics: "orders" }],
  });
  const admin = new Chronon({ urls, token: await create("auth/enable") });
  await assert.rejects(client.publish("orders"), AuthenticationError);
  let calls = 0;
  const counting = (url: string, init: RequestInit) => (calls++, fetch(url, init));
  const shop = new Chronon({ urls, token: () => Promise.resolve(token), fetch: counting });
  assert.equal((await shop.publish("orders")).status, "accepted");
  await assert.rejects(collect(shop.consume("orders", "g")), PermissionDeniedError);
  assert.ok(calls >= 2);
  await (await admin.tail("orders")).close();
});

test("TLS needs a trusted certificate", async (t) => {
  const { directory, serve } = workspace(t);
  const [certificate, key] = [join(directory, "cert.pem"), join(directory, "key.pem")];
  const request =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost " +
    "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE";
  execFileSync("openssl", [...request.split(" "), "-keyout", key, "-out", certificate], { stdio: "pipe" });
  const [http, grpc, requests] = await freeAddresses(3);
  const ports = ["--http", http, "--grpc", grpc, "--requests", requests];
  serve([
    "--dev",
    "--data-dir",
    join(directory, "data"),
    ...ports,
    "--http-certificate",
    certificate,
    "--http-key",
    key,
  ]);

  const urls = `https://${http}`;
  await assert.rejects(new Chronon({ urls, retryForMs: WAIT_MS_MAX }).publish("t"), TlsError);
  const program = `new (require("chronon-client").Chronon)().publish("t").then((r) => console.log(r.status))`;
  for (const variable of ["CHRONON_TLS_CA", "NODE_EXTRA_CA_CERTS"]) {
    const env = { CHRONON_URL: urls, [variable]: certificate };
    const { stdout } = await promisify(execFile)(process.execPath, ["-e", program], { env });
    assert.equal(stdout, "accepted\n");
  }
  assert.throws(() => new Chronon({ urls, tlsCa: key }), /CHRONON_TLS_CA has no PEM certificate/);
  assert.throws(() => new Chronon({ urls, tlsCa: join(directory, "none") }), /cannot read the file/);
});
