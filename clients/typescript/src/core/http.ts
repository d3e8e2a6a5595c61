/** Sends one HTTP request. `node:http` is the default, because `fetch` takes twice the processor time. */

import http, { type IncomingMessage, type RequestOptions } from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";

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

/** Uses the global agents, which keep connections open and follow the proxy settings of Node.js. */
export function httpSender(urls: readonly string[], ca: string | undefined): Sender {
  const nodes = new Map(urls.map((url) => [url, addressOf(url)]));
  return ({ url, target, method, headers, body }, watchdog) =>
    new Promise((resolve, reject) => {
      const { protocol, hostname, port, path } = nodes.get(url) as RequestOptions;
      const options = { hostname, port, path: path + target, method, headers, ca };
      let response: IncomingMessage | undefined;
      const request = (protocol === "https:" ? https : http).request(options, (incoming) => {
        response = incoming.setEncoding("utf8");
        resolve(responseOf(response));
      });
      request.on("error", reject).end(body);
      watchdog.watch((reason) => (response ?? request).destroy(reason));
    });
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

function addressOf(url: string): RequestOptions {
  const parsed = new URL(url);
  return { ...urlToHttpOptions(parsed), path: parsed.pathname.replace(/\/$/, "") };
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
