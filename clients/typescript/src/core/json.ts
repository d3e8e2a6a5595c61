/** Reads and writes JSON without rounding. */

import { inspect, types } from "node:util";

import { ExactNumber } from "../exact-number.js";

/** A `number` holds any 15 digits that have no exponent. */
const LONG_NUMBER = /(?:^|[\s:,[])-?(?:[\d.]{16}|[\d.]+[eE])/;
const INTEGER = /^-?\d+$/;

/** The access to source text of ES2026, which the TypeScript version of eslint does not declare. */
const exactJson = JSON as unknown as {
  parse(text: string, reviver: typeof restoreNumber): unknown;
  rawJSON(text: string): object;
};

let hasWarned = false;

/** Returns undefined for text that is not JSON, or is nested too deeply. */
export function parseJson(text: string): unknown {
  try {
    return LONG_NUMBER.test(text) ? exactJson.parse(text, restoreNumber) : JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Serializes JSON, and refuses the values that `JSON.stringify` would silently change. */
export function stringify(body: unknown): string {
  return JSON.stringify(body, function (this: Record<string, unknown>, key, value: unknown) {
    // An `ExactNumber` has become a string by now.
    if (typeof value === "bigint" || (typeof value === "string" && this[key] instanceof ExactNumber)) {
      return exactJson.rawJSON(String(value));
    }
    if (isLost(value))
      throw new TypeError(`${key}: ${inspect(value, { depth: -1 })} is not JSON; convert it first`);
    if (typeof value === "number") warnIfUnsafe(key, value);
    return value;
  });
}

/** Replaces a parsed number that was rounded. */
function restoreNumber(_: string, value: unknown, { source }: { source?: string }): unknown {
  if (typeof value !== "number" || source === undefined || fitsNumber(source)) return value;
  return INTEGER.test(source) ? BigInt(source) : new ExactNumber(source);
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
  // Nearly all objects are plain, and each test below is a call into Node.js.
  if (value === null || Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype)
    return false;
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
