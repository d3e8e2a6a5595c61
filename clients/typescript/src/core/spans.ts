/** Measures the spans that a worker must time itself. A node reads all others. */

import type { Span } from "../options.js";
import { span } from "./encode.js";

const DAY_MS = 86_400_000;
/** The limit of a node for the options of a job. */
const SPAN_MS_MAX = 365 * DAY_MS;
const UNITS: [label: RegExp, ms: number][] = [
  [/^(ns|nsecs?|nanos?|nanoseconds?)$/i, 1e-6],
  [/^([uµμ]s|[uµμ]secs?|micros?|microseconds?)$/i, 1e-3],
  [/^(ms|msecs?|millis?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  // A node refuses "M", which could mean months.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, DAY_MS],
  [/^(w|wks?|weeks?)$/i, 7 * DAY_MS],
  [/^(mos?|months?)$/i, 30.44 * DAY_MS],
  [/^(y|yrs?|years?)$/i, 365.25 * DAY_MS],
];
const TERM = /(\d+(?:\.\d+|,\d{1,2})?)\s*(\p{L}+),?\s*/uy;
const CLOCK = /(\d+):(\d\d):(\d\d(?:\.\d+)?)$/;
const ISO = /^P(?=.)((?:[\d.]+[YMWD])*)(?:T((?:[\d.]+[HMS])+))?$/i;
const SPAN_CHARACTERS_MAX = 256;

/** Returns the milliseconds of a span of up to 365 days. An error names the option. */
export function spanMs(name: string, value: Span): number {
  const text = span(name, value);
  const ms = text.length > SPAN_CHARACTERS_MAX ? NaN : sumOfTerms(asTerms(text.trim().replace(/^\+/, "")));
  if (Number.isNaN(ms))
    throw new TypeError(`${name}: "${text}" is not a span; write it like "30s" or "1m30s"`);
  if (ms > SPAN_MS_MAX) throw new RangeError(`${name}: "${text}" is longer than 365 days`);
  return Math.ceil(Number(ms.toFixed(6)));
}

/** Rewrites the forms of ISO 8601 and of a clock as numbers with units. */
function asTerms(text: string): string {
  if (text === "0") return "0s";
  const iso = ISO.exec(text);
  if (!iso) return text.replace(CLOCK, "$1h$2m$3s");
  const [, date = "", time = ""] = iso;
  return date.replace(/m/i, "mo") + time.toLowerCase();
}

function sumOfTerms(text: string): number {
  let ms = 0;
  TERM.lastIndex = 0;
  do {
    const [, amount = "", label = ""] = TERM.exec(text) ?? [];
    const unit = UNITS.find(([pattern]) => pattern.test(label));
    if (!unit) return NaN;
    ms += Number(amount.replace(",", ".")) * unit[1];
  } while (TERM.lastIndex < text.length);
  return ms;
}
