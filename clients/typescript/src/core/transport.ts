/** Sends requests to the nodes. */

import { readFileSync } from "node:fs";

import { ChrononError, PartialListError } from "../errors.js";
import { about, type Check, foreignAnswer, having, rows } from "./answers.js";
import { Attempts, type Cluster, type RetryRule } from "./attempts.js";
import { decode, UNPARSED } from "./decode.js";
import type { Fields } from "./encode.js";
import { fetchSender, type HttpResponse, httpSender, type Sender } from "./http.js";
import { Job } from "./jobs.js";
import { parseJson, stringify } from "./json.js";
import { fromResponse, fromTransport } from "./problems.js";
import { sleep, Watchdog } from "./timers.js";

export interface ClientOptions {
  /** The HTTP addresses of the nodes. The default is `CHRONON_URL`, or else "http://127.0.0.1:8080". */
  urls?: string | readonly string[];
  /** A token or JWT, or a function that returns the current one. The default is `CHRONON_TOKEN`. */
  token?: string | (() => string | Promise<string>);
  /** The time to wait for one node. The default is 10,000. */
  timeoutMs?: number;
  /** The time during which a call starts further attempts. The default is 30,000. */
  retryForMs?: number;
  /** True to let lists, counters and tails leave out the partitions that are down. See `isPartial`. */
  allowPartial?: boolean;
  /** A PEM file with the only authorities to trust. The default is `CHRONON_TLS_CA`, or those of Node.js. */
  tlsCa?: string;
  /** Sends the requests in place of `node:http`, for example to present a client certificate. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

export interface Call extends RetryRule {
  path: string;
  body?: Fields | string;
  query?: Fields;
  signal?: AbortSignal;
  /** The code that a retry gets if an earlier attempt has taken effect. */
  doneIfRepeated?: string;
  /** Tells the answer to this request from the answer to another. */
  isOwn?: Check;
  timeoutMsMax?: number;
  /** True to ask the node to run the request as a job, which is then polled. */
  isJob?: boolean;
  /** True to ask for a call that leaves out the partitions that are down. */
  isPartial?: boolean;
  /** True for a read of a list, counters or a tail, which a program could mistake for a whole one. */
  isAggregate?: boolean;
  /** Inspects a successful answer. It may change `body` and throw, to have that sent next. */
  review?: (answer: unknown, wasMaybeApplied: boolean) => void;
}

/** The options with which another thread reaches the same nodes. */
export interface Connection {
  urls: string[];
  token: string;
  timeoutMs: number;
  tlsCa: string;
}

const OPTIONS = ["urls", "token", "timeoutMs", "retryForMs", "allowPartial", "tlsCa", "fetch"];

export class Transport implements Cluster {
  readonly urls: readonly string[];
  readonly timeoutMs: number;
  readonly retryForMs: number;
  readonly hasTokenFunction: boolean;
  readonly hasOwnFetch: boolean;
  preferred = 0;
  readonly #token: ClientOptions["token"];
  readonly #allowsPartial: boolean;
  readonly #tlsCa: string;
  readonly #send: Sender;
  #lastToken = "";

  constructor(options: ClientOptions) {
    // A misspelt `urls` would silently send events to the default address.
    if (typeof options !== "object" || Object.keys(options).some((name) => !OPTIONS.includes(name))) {
      throw new TypeError(`the client takes an object with the options ${OPTIONS.join(", ")}`);
    }
    const urls = options.urls ?? (process.env.CHRONON_URL || "http://127.0.0.1:8080");
    this.urls = (typeof urls === "string" ? urls.split(",") : urls).map(baseUrl);
    this.timeoutMs = options.timeoutMs ?? 10_000;
    this.retryForMs = options.retryForMs ?? 30_000;
    if (this.urls.length === 0) throw new TypeError("give the URL of at least one node");
    if (!(this.timeoutMs > 0 && this.retryForMs >= 0)) {
      throw new RangeError("timeoutMs must be positive, and retryForMs must not be negative");
    }
    this.#token = options.token ?? process.env.CHRONON_TOKEN;
    this.hasTokenFunction = typeof options.token === "function";
    this.#allowsPartial = options.allowPartial ?? false;
    this.hasOwnFetch = options.fetch !== undefined;
    this.#tlsCa = options.tlsCa ?? process.env.CHRONON_TLS_CA ?? "";
    this.#send = options.fetch
      ? fetchSender(options.fetch)
      : httpSender(this.urls, readAuthorities(this.urls, this.#tlsCa));
  }

  /** The preferred node is first, and the token is that of the last request. */
  get connection(): Connection {
    const urls = [...this.urls.slice(this.preferred), ...this.urls.slice(0, this.preferred)];
    return { urls, token: this.#lastToken, timeoutMs: this.timeoutMs, tlsCa: this.#tlsCa };
  }

  /** Returns the answer as a model. */
  async call<T>(call: Call): Promise<T> {
    return decode<T>(await this.send(call));
  }

  /** Returns one field of all pages. A row may be a sum over partitions, so each learns of those that are down. */
  async list<T extends object>(call: Call, field: string): Promise<T[]> {
    const models: T[] = [];
    const leftOut = new Set<number>();
    let page: unknown;
    do {
      const answer = await this.call<Fields>({ ...call, query: { ...call.query, page }, isAggregate: true });
      for (const model of answer[field] as T[]) models.push(model);
      for (const id of (answer.unavailablePartitions ?? []) as number[]) leftOut.add(id);
      page = answer.nextPage;
    } while (page);
    if (leftOut.size > 0) {
      const unavailablePartitions = [...leftOut].sort((a, b) => a - b);
      for (const result of [models, ...models]) Object.assign(result, { unavailablePartitions });
    }
    return models;
  }

  /** Returns the answer as the node has written it. */
  async send(call: Call): Promise<unknown> {
    // Serialize once, so that every attempt has the same body.
    if (typeof call.body === "object") call.body = stringify(call.body);
    const attempts = new Attempts(this, call);
    for (;;) {
      try {
        const answer = await this.#attempt(attempts.url, call);
        call.review?.(answer, attempts.maybeApplied);
        return answer;
      } catch (error) {
        call.signal?.throwIfAborted();
        if (!(error instanceof ChrononError)) throw error;
        if (attempts.maybeApplied && error.code === call.doneIfRepeated) return undefined;
        await sleep(attempts.failed(error), call.signal);
      }
    }
  }

  async *pages<T>(topic: string, path: string, field: string, query: Fields = {}): AsyncGenerator<T, void> {
    let page: unknown;
    const leftOut = new Set<number>();
    do {
      const answer = (await this.send({
        method: "GET",
        isAggregate: true,
        path,
        query: { ...query, ...UNPARSED, page },
        isOwn: rows(field, about({ topic })),
      })) as Fields;
      yield* decode<T[]>(answer[field]);
      page = answer.next_page;
      for (const id of (answer.unavailable_partitions ?? []) as number[]) leftOut.add(id);
    } while (page);
    if (leftOut.size > 0) {
      const unavailablePartitions = [...leftOut].sort((a, b) => a - b);
      const message = `the list leaves out partitions that are down: ${unavailablePartitions.join(", ")}`;
      throw Object.assign(new PartialListError(message, "partial"), { unavailablePartitions });
    }
  }

  /** Sends one request, and starts the watchdog. The caller reads the body. */
  async open(url: string, call: Call, watchdog: Watchdog): Promise<HttpResponse> {
    const headers: Record<string, string> = {
      "user-agent": "chronon-typescript",
      "content-type": "application/json",
    };
    const token = typeof this.#token === "function" ? await this.#token() : this.#token;
    if (token) {
      if (!/^[!-~]+$/.test(token))
        throw new TypeError("the token has a blank, a line break or a character outside ASCII");
      headers.authorization = `Bearer ${token}`;
      this.#lastToken = token;
    }
    if (call.isAggregate) headers["chronon-allow-partial"] = String(this.#allowsPartial);
    if (call.isPartial) headers["chronon-allow-partial"] = "true";
    if (call.isJob) headers.prefer = "respond-async";
    const query = Object.entries(call.query ?? {})
      .flatMap(([name, values]) => [values].flat().map((value) => [name, value] as const))
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => `${name}=${encodeURIComponent(value as string)}`)
      .join("&");
    const body = call.body as string | undefined;
    call.signal?.throwIfAborted();
    watchdog.set(Math.min(this.timeoutMs, call.timeoutMsMax ?? Infinity) + (call.waitMs ?? 0));
    const target = `${call.path}${query && "?"}${query}`;
    return overNetwork(url, this.#send({ url, target, method: call.method, headers, body }, watchdog));
  }

  async #attempt(url: string, call: Call): Promise<unknown> {
    const { status, body } = await this.#exchange(url, call);
    let answer = body;
    // A node without jobs ignores the preference, and answers when the work is done.
    if (call.isJob && status === 202) {
      if (!having("id")(body)) throw foreignAnswer(url, call.path);
      const job = new Job((body as { id: string }).id, (poll) => this.#attempt(url, poll), this);
      answer = await job.result(call.signal);
    }
    if (call.isOwn?.(answer) === false) throw foreignAnswer(url, call.path);
    return answer;
  }

  async #exchange(url: string, call: Call): Promise<{ status: number; body?: unknown }> {
    const watchdog = new Watchdog(call.signal);
    try {
      const response = await this.open(url, call, watchdog);
      const text = await overNetwork(url, response.text());
      const { status } = response;
      if (status === 204) return { status };
      const body = status < 300 ? parseJson(text) : undefined;
      if (body === undefined) throw fromResponse(url, response, text);
      return { status, body };
    } finally {
      watchdog.dispose();
    }
  }
}

/** Reports the failure of a network operation as an error of this client. */
export async function overNetwork<T>(url: string, operation: Promise<T>): Promise<T> {
  try {
    return await operation;
  } catch (error) {
    throw fromTransport(url, error);
  }
}

function readAuthorities(urls: readonly string[], file: string): string | undefined {
  if (file === "" || !urls.some((url) => url.startsWith("https:"))) return undefined;
  const subject = `the file "${file}" of tlsCa or CHRONON_TLS_CA`;
  let text: string;
  try {
    text = readFileSync(file, "utf8");
  } catch (cause) {
    throw new TypeError(`cannot read ${subject}: ${(cause as Error).message}`, { cause });
  }
  if (!text.includes("CERTIFICATE-----")) throw new TypeError(`${subject} has no PEM certificate`);
  return text;
}

function baseUrl(text: string): string {
  if (text.includes("@")) throw new TypeError("a node's URL must not have credentials; give a token");
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !["http:", "https:"].includes(url.protocol) || url.search || url.hash) {
    throw new TypeError(`"${text}" is not the URL of a node; write it like "http://127.0.0.1:8080"`);
  }
  return url.href.replace(/\/+$/, "");
}
