/**
 * Reads and writes JSON without rounding.
 *
 * The `JSON` of Node.js 20 neither shows nor takes the digits of a number, so those of a `bigint` or an
 * `ExactNumber` pass through it as a string with a random prefix.
 */

import { randomUUID } from "node:crypto";
import { inspect, types } from "node:util";

import { ExactNumber } from "../exact-number.js";

/** A `number` holds any 15 digits that have no exponent. */
const LONG_NUMBER = /(?:^|[\s:,[])-?(?:[\d.]{16}|[\d.]+[eE])/;
const TOKENS = /\\.|"|-?\d[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;

let hasWarned = false;

/** Returns undefined for text that is not JSON, or is nested too deeply. */
export function parseJson(text: string): unknown {
  try {
    const value: unknown = JSON.parse(text);
    return LONG_NUMBER.test(text) ? restoreNumbers(text, value) : value;
  } catch {
    return undefined;
  }
}

/** Serializes JSON, and refuses the values that `JSON.stringify` would silently change. */
export function stringify(body: object): string {
  let marker: string | undefined;
  const text = JSON.stringify(body, function (this: Record<string, unknown>, key, value: unknown) {
    // An `ExactNumber` has become a string by now.
    if (typeof value === "bigint" || (typeof value === "string" && this[key] instanceof ExactNumber)) {
      marker ??= randomUUID();
      return `${marker}${value}`;
    }
    if (isLost(value))
      throw new TypeError(`${key}: ${inspect(value, { depth: -1 })} is not JSON; convert it first`);
    if (typeof value === "number") warnIfUnsafe(key, value);
    return value;
  });
  return marker === undefined ? text : text.replace(new RegExp(`"${marker}([^"]+)"`, "g"), "$1");
}

/** Parses valid JSON again if `parsed` has a rounded number. */
function restoreNumbers(text: string, parsed: unknown): unknown {
  const marker = randomUUID();
  let isInString = false;
  const marked = text.replace(TOKENS, (token) => {
    if (token === '"') isInString = !isInString;
    else if (!isInString && !fitsNumber(token)) return `"${marker}${token}"`;
    return token;
  });
  if (marked.length === text.length) return parsed;
  return JSON.parse(marked, (_, value: unknown) => {
    if (typeof value !== "string" || !value.startsWith(marker)) return value;
    const token = value.slice(marker.length);
    return INTEGER.test(token) ? BigInt(token) : new ExactNumber(token);
  });
}

function fitsNumber(token: string): boolean {
  const nearest = Number(token);
  if (!Number.isFinite(nearest)) return false;
  if (INTEGER.test(token)) {
    // A large `number` may have the right value and print other digits, or the reverse.
    return Number.isSafeInteger(nearest) || (String(nearest) === token && BigInt(nearest) === BigInt(token));
  }
  // Programs write a float with the fewest digits that identify it, or else with 17.
  return [String(nearest), nearest.toPrecision(17)].map(significantDigits).includes(significantDigits(token));
}

function significantDigits(token: string): string {
  return /[1-9](\d*[1-9])?/.exec(token.replace(".", "").replace(/e.*/i, ""))?.[0] ?? "";
}

function isLost(value: unknown): boolean {
  if (typeof value === "number") return !Number.isFinite(value);
  if (typeof value !== "object") return typeof value === "function";
  return (
    types.isMap(value) ||
    types.isSet(value) ||
    types.isPromise(value) ||
    types.isAnyArrayBuffer(value) ||
    ArrayBuffer.isView(value) ||
    value instanceof Headers ||
    value instanceof Blob
  );
}

/** Warns once about a `number` that is written as an integer whose last digits may be wrong. */
function warnIfUnsafe(key: string, value: number): void {
  if (hasWarned || Math.abs(value) <= Number.MAX_SAFE_INTEGER || !INTEGER.test(String(value))) return;
  hasWarned = true;
  const message = `${key}: ${value} has more than 53 bits, so it may be rounded; publish a bigint or a string`;
  process.emitWarning(message, { code: "CHRONON_UNSAFE_INTEGER" });
}
