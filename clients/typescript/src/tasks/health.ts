/** Serves the probe of a worker. A blocked event loop gives no answer, which fails the probe too. */

import { once } from "node:events";
import { createServer } from "node:http";

import type { TaskWorker } from "./worker.js";

const CONNECTIONS_MAX = 64;
const IDLE_MS_MAX = 10_000;

export async function serveHealth(worker: TaskWorker, host: string, port: number): Promise<void> {
  const server = createServer(({ method, url = "" }, response) => {
    if (url.split("?")[0] !== "/health") return void response.writeHead(404).end();
    if (method !== "GET" && method !== "HEAD")
      return void response.writeHead(405, { allow: "GET, HEAD" }).end();
    const { health } = worker;
    response.writeHead(health.status === "ok" ? 200 : 503, { "content-type": "application/json" });
    response.end(JSON.stringify(health));
  });
  server.maxConnections = CONNECTIONS_MAX;
  await once(server.setTimeout(IDLE_MS_MAX).listen(port, host), "listening");
}
