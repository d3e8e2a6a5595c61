/** Sends one HTTP request. A socket is the default, as `node:http` takes twice its processor time, and `fetch` more. */

import http, { type IncomingMessage } from "node:http";
import https from "node:https";

import { exchange, type Route } from "./connections.js";
import type { Watchdog } from "./timers.js";

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface HttpRequest {
  /** The URL of the node. */
  url: string;
  /** The path and the query, percent-encoded. */
  target: string;
  method: string;
  headers: Record<string, string>;
  body: string | undefined;
}

/** An answer whose body is yet to be read, by either `text` or `chunks`. */
export interface HttpResponse {
  status: number;
  header: (name: string) => string | undefined;
  text: () => Promise<string>;
  chunks: () => AsyncIterable<string>;
}

export type Sender = (request: HttpRequest, watchdog: Watchdog) => Promise<HttpResponse>;

/** Leaves a request to the global agent if that has a proxy, or if the program has installed one of its own. */
export function httpSender(urls: readonly string[], ca: string | undefined): Sender {
  const routes = new Map(urls.map((url) => [url, routeOf(url, ca)]));
  return (request, watchdog) => {
    const route = routes.get(request.url) as Route;
    const { Agent, globalAgent } = route.tlsOptions ? https : http;
    const isDirect = globalAgent.constructor === Agent && !(globalAgent as https.Agent).options.proxyEnv;
    return isDirect ? exchange(route, request, watchdog) : askAgent(route, ca, request, watchdog);
  };
}

export function fetchSender(fetch: Fetch): Sender {
  return async ({ url, target, method, headers, body }, watchdog) => {
    const controller = new AbortController();
    watchdog.watch((reason) => controller.abort(reason));
    const init = { method, headers, body, signal: controller.signal };
    const response = await fetch(url + target, { ...init, redirect: "manual" });
    return {
      status: response.status,
      header: (name) => response.headers.get(name) ?? undefined,
      text: () => response.text(),
      chunks: () => (response.body ?? new Blob([]).stream()).pipeThrough(new TextDecoderStream()),
    };
  };
}

function routeOf(url: string, ca: string | undefined): Route {
  const { protocol, origin, hostname, port, host, pathname } = new URL(url);
  const hasTls = protocol === "https:";
  return {
    // A connection must not serve a client that trusts other authorities.
    key: `${origin} ${ca ?? ""}`,
    hostname: hostname.replace(/^\[|\]$/g, ""),
    port: Number(port || (hasTls ? 443 : 80)),
    host,
    prefix: pathname.replace(/\/$/, ""),
    tlsOptions: hasTls ? () => ({ ca, ...https.globalAgent.options }) : undefined,
  };
}

function askAgent(
  { hostname, port, prefix, tlsOptions }: Route,
  ca: string | undefined,
  { target, method, headers, body }: HttpRequest,
  watchdog: Watchdog,
): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const options = { hostname, port, path: prefix + target, method, headers, ca };
    let response: IncomingMessage | undefined;
    const request = (tlsOptions ? https : http).request(options, (incoming) => {
      response = incoming.setEncoding("utf8");
      resolve(responseOf(response));
    });
    request.on("error", reject).end(body);
    watchdog.watch((reason) => (response ?? request).destroy(reason));
  });
}

function responseOf(response: IncomingMessage): HttpResponse {
  return {
    status: response.statusCode ?? 0,
    header: (name) => response.headers[name]?.toString(),
    text: () =>
      new Promise((resolve, reject) => {
        if (response.errored) return reject(response.errored);
        let text = "";
        response.on("data", (chunk: string) => (text += chunk));
        response.on("end", () => resolve(text)).on("error", reject);
      }),
    chunks: () => response,
  };
}
