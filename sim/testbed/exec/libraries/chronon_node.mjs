// A node for the stepped mode of `chronon-sim exec`.
//
// The simulator gives the node one input at a time. A run repeats exactly if the node takes its time
// from `node.now`, its random numbers from `node.random`, and its storage from `node.disk`.

import { Buffer } from "node:buffer";
import console from "node:console";
import { createHash } from "node:crypto";
import process from "node:process";
import { createInterface } from "node:readline";
import { setImmediate } from "node:timers/promises";

/** @typedef {Record<string, any>} Body */
/** @typedef {{ src: string, body: Body }} Message */
/** @typedef {Message & { now_us: number, wall_us: number }} Input */
/** @typedef {(message: Message) => unknown} Handler */
/** @typedef {() => unknown} Action */

export const DISK_BYTES = 64 << 20;
// A record starts with its checksum, its length and the salt of the process that wrote it.
const HEADER_BYTES = 12;

/**
 * Storage that outlives the process. Use it either as a log of records or as bytes.
 * A power loss keeps or loses each 512-byte sector that was written after the last completed sync.
 */
export class Disk {
  /** @type {any[]} The records that the log held when the process started. */
  records = [];
  #node;
  #contents;
  #salt;
  #end = 0;
  #checksum = 0;

  /** @param {Node} node @param {Buffer} contents @param {number} salt */
  constructor(node, contents, salt) {
    this.#node = node;
    this.#contents = contents;
    this.#salt = salt;
    this.#recover();
  }

  /** Adds a JSON value to the log. A power loss keeps a prefix of the unsynced records. @param {unknown} record */
  append(record) {
    const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), Buffer.from(JSON.stringify(record))]);
    bytes.writeUInt32LE(bytes.length - HEADER_BYTES, 4);
    bytes.writeUInt32LE(this.#salt, 8);
    this.#checksum = this.#nextChecksum(bytes);
    bytes.writeUInt32LE(this.#checksum);
    this.write(this.#end, bytes);
    this.#end += bytes.length;
  }

  /** Resolves once all earlier writes are durable. Syncs complete in order. */
  async sync() {
    await this.#node.rpc("sim", { type: "sync" });
  }

  /** Reads bytes. Those that were never written are zeros. @param {number} offset @param {number} length */
  read(offset, length) {
    return Buffer.concat([this.#contents.subarray(offset, offset + length)], length);
  }

  /** Writes bytes, which are readable at once. @param {number} offset @param {Uint8Array} data */
  write(offset, data) {
    const end = offset + data.length;
    if (offset < 0 || end > DISK_BYTES) {
      throw new RangeError(`${data.length} bytes at offset ${offset} do not fit in ${DISK_BYTES} bytes`);
    }
    if (end > this.#contents.length) this.#contents = this.read(0, Math.min(2 * end, DISK_BYTES));
    this.#contents.set(data, offset);
    this.#node.send("sim", { type: "write", offset, data: Buffer.from(data).toString("base64") });
  }

  #recover() {
    for (;;) {
      const header = this.read(this.#end, HEADER_BYTES);
      const bytes = this.#contents.subarray(this.#end, this.#end + HEADER_BYTES + header.readUInt32LE(4));
      if (bytes.length <= HEADER_BYTES || this.#nextChecksum(bytes) !== header.readUInt32LE()) return;
      this.records.push(JSON.parse(bytes.toString("utf8", HEADER_BYTES)));
      this.#checksum = header.readUInt32LE();
      this.#end += bytes.length;
    }
  }

  /** Chained, salted checksums keep the records behind a torn one from ever coming back. @param {Buffer} record */
  #nextChecksum(record) {
    return createHash("sha256").update(`${this.#checksum} `).update(record.subarray(4)).digest().readUInt32LE();
  }
}

/** A member of the cluster. Create it with `Node.start`. */
export class Node {
  /** @type {() => string} Describes the node for traces and explanations. */
  state = () => "";
  /** @type {Map<string, Handler>} */
  #handlers = new Map();
  /** @type {Map<number, Handler>} */
  #callbacks = new Map();
  /** @type {{ deadline: number, action: Action }[]} The earliest timer is first. */
  #timers = [];
  #output = "";
  #draws = 0;
  #lines;
  #input;
  #seed;
  #serial;

  /** Waits for `init`, and sends `console.log` to standard error. */
  static async start() {
    console.log = console.info = console.debug = console.error;
    const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
    const first = await lines.next();
    if (first.done) throw new Error("the input ended before `init`: run this node with `chronon-sim exec`");
    const init = JSON.parse(first.value);
    if (!("now_us" in init)) {
      throw new Error("this node needs the stepped mode: run it with `chronon-sim exec --mode stepped`");
    }
    return new Node(init, lines);
  }

  /** @param {Input} init @param {AsyncIterable<string>} lines */
  constructor(init, lines) {
    this.#lines = lines;
    this.#input = init;
    this.#seed = Number(init.body.seed);
    // Each start has its own range, so a late reply to an earlier process matches no request.
    this.#serial = this.#seed;
    /** @type {string} */
    this.id = init.body.node_id;
    /** @type {string[]} */
    this.ids = init.body.node_ids;
    this.disk = new Disk(this, Buffer.from(init.body.disk ?? "", "base64"), this.#seed % 2 ** 32);
    this.reply(init, { type: "init_ok", stepped: true });
  }

  /** The monotonic clock in seconds. */
  get now() {
    return this.#input.now_us / 1e6;
  }

  /** The wall clock in seconds since 1970. It may jump. */
  get wall() {
    return this.#input.wall_us / 1e6;
  }

  /** Returns a seeded random number that is at least 0 and less than 1. */
  random() {
    this.#draws += 1;
    return createHash("sha256").update(`${this.#seed} ${this.#draws}`).digest().readUIntLE(0, 6) / 2 ** 48;
  }

  /** Registers a handler, which may be async. @param {string | string[]} types @param {Handler} handler */
  on(types, handler) {
    for (const type of [types].flat()) this.#handlers.set(type, handler);
  }

  /** @param {string} dest @param {Body} body */
  send(dest, body) {
    this.forward(dest, { src: this.id, body });
  }

  /**
   * Sends a message in the name of its sender, who then gets the reply.
   * @param {string} dest @param {Message} message
   */
  forward(dest, message) {
    this.#output += `${JSON.stringify({ src: message.src, dest, body: message.body })}\n`;
  }

  /** @param {Message} request @param {Body} body */
  reply(request, body) {
    this.send(request.src, { ...body, in_reply_to: request.body.msg_id });
  }

  /**
   * Sends a request, and resolves with the first reply, if one comes.
   * @param {string} dest @param {Body} body @returns {Promise<Message>}
   */
  rpc(dest, body) {
    this.#serial += 1;
    this.send(dest, { ...body, msg_id: this.#serial });
    return new Promise((resolve) => this.#callbacks.set(this.#serial, resolve));
  }

  /** @param {number} seconds @param {Action} action */
  after(seconds, action) {
    const deadline = this.#input.now_us + Math.max(0, Math.ceil(seconds * 1e6));
    const position = this.#timers.findLastIndex((timer) => timer.deadline <= deadline) + 1;
    this.#timers.splice(position, 0, { deadline, action });
  }

  /** @param {number} seconds @param {Action} action */
  every(seconds, action) {
    this.after(seconds, () => {
      this.every(seconds, action);
      action();
    });
  }

  /** Handles inputs until the simulator ends the process. */
  async run() {
    await this.#endStep();
    for await (const line of this.#lines) {
      this.#input = JSON.parse(line);
      this.#handle(this.#input);
      await this.#endStep();
    }
  }

  /** @param {Message} message */
  #handle(message) {
    const { type, in_reply_to: request } = message.body;
    const handler = this.#handlers.get(type);
    if (request !== undefined) {
      this.#callbacks.get(request)?.(message);
      this.#callbacks.delete(request);
    } else if (message.src === "sim" && type === "timeout") {
      this.#timers.shift()?.action();
    } else if (handler) {
      handler(message);
    } else {
      throw new Error(`no handler for \`${type}\`; register one with node.on`);
    }
  }

  async #endStep() {
    // Every promise that this input resolved runs its continuations first.
    await setImmediate();
    this.send("sim", { type: "idle", deadline_us: this.#timers[0]?.deadline, state: String(this.state()) });
    process.stdout.write(this.#output);
    this.#output = "";
  }
}
