/** Converts arguments to their form in the API, and refuses ambiguous ones. */

import { inspect, types } from "node:util";

import type { ContentOptions } from "../options.js";

export type Fields = Record<string, unknown>;

export const BINARY = "application/octet-stream";

const SPANS = new Set([
  ..."in every ttl jitter grace lease backoff maxBackoff timeout".split(" "),
  ..."dedupWindow retainAge retryIn advance patience wait maxWait".split(" "),
]);
const TIMES = new Set("at start end from to diedFrom diedBefore dueFrom dueBefore".split(" "));
const UNITS = {
  years: "y",
  months: "mo",
  weeks: "w",
  days: "d",
  hours: "h",
  minutes: "m",
  seconds: "s",
  milliseconds: "ms",
};
const UNIT_MS: Record<string, number> = { w: 604_800_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 };
const LOCAL_TIME = /^\s*\d{4}-\d\d-\d\d([T ]+[\d:.,]+)?\s*$/i;

/** Renames options to snake case. Unknown ones are passed on, so that the node names the mistake. */
export function encode(options: object): Fields {
  const fields: Fields = {};
  for (const [name, value] of Object.entries(options as Fields)) {
    if (value === undefined || name === "signal") continue;
    const field = name.replace(/[A-Z]/g, (capital) => `_${capital.toLowerCase()}`);
    if (SPANS.has(name)) fields[field] = span(name, value);
    else if (TIMES.has(name)) fields[field] = time(name, value, (options as Fields).zone);
    else fields[field] = value;
  }
  return fields;
}

export function payload(name: string, value: unknown): Fields {
  if (types.isAnyArrayBuffer(value)) return payload(name, new Uint8Array(value));
  if (!ArrayBuffer.isView(value)) return { [name]: value };
  return {
    [`${name}_base64`]: Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64"),
  };
}

export function content(value: unknown, options: ContentOptions): Fields {
  const fields = { ...encode(options), ...payload("payload", value) };
  // The type makes bytes read back as bytes, even if they are valid UTF-8.
  if ("payload_base64" in fields && contentType(options.meta ?? {}) === undefined) {
    fields.meta = { ...options.meta, "content-type": BINARY };
  }
  return fields;
}

export function contentType(meta: Record<string, string>): string | undefined {
  const value = Object.entries(meta).find(([key]) => key.toLowerCase() === "content-type")?.[1];
  return value?.split(";")[0]?.trim().toLowerCase();
}

export function path(...segments: string[]): string {
  return `/v1/${segments.map(segment).join("/")}`;
}

function segment(name: string): string {
  if (typeof name !== "string" || name === "") {
    throw new TypeError(`a name or id must be a string that is not empty, and not ${inspect(name)}`);
  }
  // URL parsers remove these two segments, even if they are percent-encoded.
  return name === "." || name === ".." ? `=${name}` : encodeURIComponent(name);
}

export function span(name: string, value: unknown): string {
  if (typeof value === "string") return value;
  const refusal = () =>
    new TypeError(`${name}: ${inspect(value)} is not a span; write it like "30s" or { seconds: 30 }`);
  if (typeof value !== "object" || value === null) throw refusal();
  if (Object.keys(value).some((key) => !Object.hasOwn(UNITS, key))) throw refusal();
  const parts = Object.entries(UNITS)
    .map(([key, unit]) => ({ amount: (value as Fields)[key], unit }))
    .filter(({ amount }) => amount !== undefined)
    .map(({ amount, unit }) => {
      if (typeof amount !== "number" || !Number.isFinite(amount)) throw refusal();
      if (amount < 0) throw new RangeError(`${name}: ${inspect(value)} is negative`);
      return { amount, unit };
    });
  if (parts.length === 0) throw refusal();
  return spanText(name, parts);
}

/** Writes a span. A fraction with more than six digits, such as a third of an hour, becomes milliseconds. */
function spanText(name: string, parts: { amount: number; unit: string }[]): string {
  const words = [];
  let ms = 0;
  for (const { amount, unit } of parts) {
    const unitMs = UNIT_MS[unit];
    if (unit === "ms") {
      ms += amount;
    } else if (Number(amount.toFixed(6)) === amount) {
      if (amount > 0) words.push(`${amount}${unit}`);
    } else if (unitMs === undefined) {
      throw new RangeError(`${name}: ${amount}${unit} has no exact length; give it in days`);
    } else {
      if (amount >= 1) words.push(`${Math.floor(amount)}${unit}`);
      // Less than a microsecond is an error of the float.
      ms += Number(((amount % 1) * unitMs).toFixed(3));
    }
  }
  // Round up, so that no event is early.
  if (ms > 0) words.push(`${Math.ceil(ms)}ms`);
  return words.join(" ") || "0s";
}

function time(name: string, value: unknown, zone: unknown): string {
  if (types.isDate(value) && !Number.isNaN(value.getTime())) return value.toISOString();
  if (typeof value !== "string") {
    throw new TypeError(`${name}: ${inspect(value)} is not a time; give a valid Date or an RFC 3339 string`);
  }
  if (zone === undefined && LOCAL_TIME.test(value)) {
    throw new RangeError(`${name}: "${value}" has no time zone; add Z or an offset, or give a zone`);
  }
  return value;
}
