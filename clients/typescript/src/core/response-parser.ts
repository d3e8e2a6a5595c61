/** Parses one HTTP/1.1 response. The parser of Node.js has no public interface. */

import { StringDecoder } from "node:string_decoder";

/** The part of the response that comes next. */
type Part =
  | "status"
  | "header"
  | "sized body"
  | "body until close"
  | "chunk size"
  | "chunk"
  | "chunk end"
  | "trailer"
  | "nothing";

const STATUS_LINE = /^HTTP\/1\.([01]) ([1-9]\d\d)(?: |$)/;
const CHUNK_SIZE = /^([\da-f]{1,12})[ \t]*(?:;|$)/i;
const LENGTH = /^\d{1,15}$/;
const CLOSE = /\bclose\b/i;
/** The bytes in a row that are not part of the body. */
const FRAMING_BYTES_MAX = 64 << 10;

export class ResponseParser {
  status = 0;
  /** The names are in lower case. */
  readonly headers = new Map<string, string>();
  hasHead = false;
  /** True if the connection can take another request after this response. */
  keepsAlive = false;
  readonly #decoder = new StringDecoder("utf8");
  #next: Part = "status";
  #line = "";
  #framingBytes = 0;
  /** The bytes that the body or the chunk still lacks. */
  #missingBytes = 0;

  get isComplete(): boolean {
    return this.#next === "nothing";
  }

  /** Returns the text of the body that these bytes add. Throws if they are not HTTP. */
  feed(bytes: Buffer): string {
    // It has one character for each byte, so both have the same offsets.
    const characters = bytes.toString("latin1");
    let text = "";
    let offset = 0;
    while (offset < bytes.length) {
      if (this.#missingBytes === 0) {
        offset = this.#readLine(characters, offset);
        continue;
      }
      const body = bytes.subarray(offset, offset + this.#missingBytes);
      text += this.#decoder.write(body);
      offset += body.length;
      this.#framingBytes = 0;
      this.#missingBytes -= body.length;
      if (this.#missingBytes === 0) this.#next = this.#next === "chunk" ? "chunk end" : "nothing";
    }
    return text;
  }

  /** Takes the end of the connection. Returns false if that has cut the response. */
  end(): boolean {
    if (this.#next === "body until close") this.#next = "nothing";
    return this.isComplete;
  }

  /** Returns the offset after the line, or after as much of it as has arrived. */
  #readLine(characters: string, offset: number): number {
    if (this.isComplete) throw malformed("it goes on after its end");
    const lineBreak = characters.indexOf("\n", offset);
    const end = lineBreak < 0 ? characters.length : lineBreak + 1;
    this.#framingBytes += end - offset;
    if (this.#framingBytes > FRAMING_BYTES_MAX) throw malformed("its headers exceed 64 KiB");
    this.#line += characters.slice(offset, end);
    if (lineBreak >= 0) {
      this.#next = this.#takeLine(this.#line.trimEnd());
      this.#line = "";
    }
    return end;
  }

  #takeLine(line: string): Part {
    switch (this.#next) {
      case "status":
        return this.#takeStatus(line);
      case "header":
        return line === "" ? this.#endHead() : this.#takeHeader(line);
      case "chunk size":
        return this.#takeChunkSize(line);
      case "chunk end":
        if (line !== "") throw malformed("a chunk is longer than its size");
        return "chunk size";
      default:
        return line === "" ? "nothing" : "trailer";
    }
  }

  #takeStatus(line: string): Part {
    const match = STATUS_LINE.exec(line);
    if (!match) throw malformed("it has no status line");
    this.keepsAlive = match[1] === "1";
    this.status = Number(match[2]);
    return "header";
  }

  #takeHeader(line: string): Part {
    const colon = line.indexOf(":");
    if (colon <= 0) throw malformed("a header has no name");
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 1).trimStart();
    const earlier = this.headers.get(name);
    this.headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
    return "header";
  }

  #endHead(): Part {
    // A proxy may send interim responses first.
    if (this.status < 200) {
      this.headers.clear();
      return "status";
    }
    const next = this.#beginBody();
    if (next === "body until close" || CLOSE.test(this.headers.get("connection") ?? ""))
      this.keepsAlive = false;
    this.hasHead = true;
    return next;
  }

  #beginBody(): Part {
    if (this.status === 204 || this.status === 304) return "nothing";
    const coding = this.headers.get("transfer-encoding");
    const length = this.headers.get("content-length");
    if (coding !== undefined) {
      if (coding.toLowerCase() !== "chunked") throw malformed("its transfer-encoding is not chunked");
      if (length !== undefined) throw malformed("it has both chunks and a content-length");
      return "chunk size";
    }
    if (length === undefined) {
      this.#missingBytes = Infinity;
      return "body until close";
    }
    if (!LENGTH.test(length)) throw malformed("its content-length is not one number");
    this.#missingBytes = Number(length);
    return this.#missingBytes === 0 ? "nothing" : "sized body";
  }

  #takeChunkSize(line: string): Part {
    const digits = CHUNK_SIZE.exec(line)?.[1];
    if (digits === undefined) throw malformed("a chunk has no size");
    this.#missingBytes = Number.parseInt(digits, 16);
    return this.#missingBytes === 0 ? "trailer" : "chunk";
  }
}

function malformed(cause: string): Error {
  return new Error(`the response is not HTTP/1.1: ${cause}`);
}
