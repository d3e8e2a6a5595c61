/** Sends requests on sockets that stay open. All clients of a thread share them. */

import net, { type Socket } from "node:net";
import tls, { type ConnectionOptions } from "node:tls";

import type { HttpRequest, HttpResponse } from "./http.js";
import { ResponseParser } from "./response-parser.js";
import type { Watchdog } from "./timers.js";

/** The way to one node. */
export interface Route {
  /** Routes with the same key share their connections. */
  key: string;
  hostname: string;
  port: number;
  /** The value of the header `host`. */
  host: string;
  /** The path before each target. */
  prefix: string;
  /** Returns the options of a new connection, if the node has TLS. */
  tlsOptions: (() => ConnectionOptions) | undefined;
}

/** Proxies close idle connections after 5 s or more, and a request must not cross that close. */
const IDLE_MS_MAX = 4000;
/** As in the agent of Node.js. The probes of TCP keep a silent connection known to gateways. */
const PROBE_AFTER_MS = 1000;
const IDLE_CONNECTIONS_MAX = 256;
/** A reader that is further behind holds the node up. */
const UNREAD_CHARACTERS_MAX = 64 << 10;

/** Each read is parsed before the next, so one buffer serves all sockets. */
const readBuffer = Buffer.allocUnsafe(64 << 10);
/** By the key of their route, with the last used one last. */
const idleConnections = new Map<string, Connection[]>();

export function exchange(route: Route, request: HttpRequest, watchdog: Watchdog): Promise<HttpResponse> {
  const connection = idleConnections.get(route.key)?.pop() ?? new Connection(route);
  return connection.send(format(route, request), watchdog);
}

/** The target is percent-encoded and the token is checked, so neither can break a line. */
function format({ host, prefix }: Route, { method, target, headers, body = "" }: HttpRequest): string {
  let head = `${method} ${prefix}${target} HTTP/1.1\r\nhost: ${host}\r\n`;
  for (const [name, value] of Object.entries(headers)) head += `${name}: ${value}\r\n`;
  if (method !== "GET") head += `content-length: ${Buffer.byteLength(body)}\r\n`;
  return `${head}\r\n${body}`;
}

class Connection {
  readonly #key: string;
  readonly #socket: Socket;
  /** It is undefined while the connection is idle. */
  #response: IncomingResponse | undefined;

  constructor({ key, hostname, port, tlsOptions }: Route) {
    const callback = (length: number) => this.#read(readBuffer.subarray(0, length));
    const options = { host: hostname, port, onread: { buffer: readBuffer, callback } };
    const servername = net.isIP(hostname) ? undefined : hostname;
    this.#key = key;
    this.#socket = tlsOptions
      ? tls.connect({ servername, ...tlsOptions(), ...options, ALPNProtocols: ["http/1.1"] })
      : net.connect(options);
    this.#socket.setNoDelay().setKeepAlive(true, PROBE_AFTER_MS).setTimeout(IDLE_MS_MAX);
    this.#socket.on("error", (error) => this.#close(error));
    this.#socket.on("end", () => this.#close());
    this.#socket.on("timeout", () => {
      if (!this.#response) this.#close();
    });
  }

  send(message: string, watchdog: Watchdog): Promise<HttpResponse> {
    const response = new IncomingResponse(() => this.#resume());
    this.#response = response;
    this.#socket.ref().write(message);
    watchdog.watch((reason) => {
      // The connection may serve a later request by now.
      if (this.#response === response) this.#close(reason);
    });
    return response.head();
  }

  /** Always returns true, which lets the socket go on reading unless it was paused. */
  #read(bytes: Buffer): true {
    const response = this.#response;
    // Even an idle connection may get bytes, as a proxy may announce its end with a 408.
    if (!response?.feed(bytes)) this.#close();
    else if (response.parser.isComplete) this.#rest(response.parser.keepsAlive);
    else if (response.isReaderBehind) this.#socket.pause();
    return true;
  }

  #resume(): void {
    if (this.#socket.isPaused()) this.#socket.resume();
  }

  #rest(keepsAlive: boolean): void {
    this.#response = undefined;
    const idle = idleConnections.get(this.#key) ?? [];
    // A node may refuse a large body before it has read all.
    const isClean = keepsAlive && this.#socket.writableLength === 0;
    if (!isClean || idle.length >= IDLE_CONNECTIONS_MAX) return this.#close();
    // A paused socket would not notice its end.
    this.#resume();
    this.#socket.unref();
    idle.push(this);
    idleConnections.set(this.#key, idle);
  }

  #close(error?: Error): void {
    const others = idleConnections.get(this.#key)?.filter((connection) => connection !== this) ?? [];
    if (others.length > 0) idleConnections.set(this.#key, others);
    else idleConnections.delete(this.#key);
    this.#socket.destroy();
    this.#response?.end(error);
    this.#response = undefined;
  }
}

class IncomingResponse implements HttpResponse {
  readonly parser = new ResponseParser();
  readonly #resume: () => void;
  #unread = "";
  #error: Error | undefined;
  #wake: (() => void) | undefined;

  constructor(resume: () => void) {
    this.#resume = resume;
  }

  get status(): number {
    return this.parser.status;
  }

  get isReaderBehind(): boolean {
    return this.#unread.length > UNREAD_CHARACTERS_MAX;
  }

  header(name: string): string | undefined {
    return this.parser.headers.get(name);
  }

  async head(): Promise<this> {
    while (!this.parser.hasHead) await this.#more();
    return this;
  }

  async text(): Promise<string> {
    while (!this.parser.isComplete || this.#error) await this.#more();
    return this.#unread;
  }

  async *chunks(): AsyncGenerator<string, void> {
    for (;;) {
      const chunk = this.#unread;
      this.#unread = "";
      if (chunk !== "") yield chunk;
      else if (this.parser.isComplete && !this.#error) return;
      else await this.#more();
    }
  }

  /** Returns false if the bytes are not HTTP. The reader then gets the error. */
  feed(bytes: Buffer): boolean {
    try {
      this.#unread += this.parser.feed(bytes);
    } catch (error) {
      this.#error = error as Error;
    }
    this.#wake?.();
    return !this.#error;
  }

  /** Takes the end of the connection. */
  end(error: Error | undefined): void {
    this.#error ??= error;
    if (!this.#error && !this.parser.end()) this.#error = new Error("the connection was closed");
    this.#wake?.();
  }

  #more(): Promise<void> {
    if (this.#error) throw this.#error;
    this.#resume();
    return new Promise((resolve) => (this.#wake = resolve));
  }
}
