// Formats numbers, times and commands as text.

import { isPartial } from "./coverage.js";
import { showsUtc } from "./preferences.js";
import { me, now } from "./session.js";

const WHOLE = new Intl.NumberFormat("en");
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
/** @type {[string, number][]} */
const UNITS = [["d", 86_400], ["h", 3_600], ["m", 60], ["s", 1]];
/** The bits of a view's number that count within its epoch. */
const VIEW_BITS = 40n;

/** @param {number} value */
export function count(value) {
  return WHOLE.format(value);
}

/** @param {number} value */
export function compact(value) {
  return COMPACT.format(value);
}

/**
 * @param {number} value
 * @param {string} noun A noun whose plural ends in an added `s`.
 */
export function plural(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/**
 * Marks a formatted count as a lower bound while the page lacks partitions.
 * @param {string} text
 */
export function bounded(text) {
  return isPartial() ? `≥ ${text}` : text;
}

/**
 * Formats the view of a consensus group as `chronon status` does: `7`, or `2.7` in epoch 2.
 * @param {string} view
 */
export function viewNumber(view) {
  const epoch = BigInt(view) >> VIEW_BITS;
  return epoch === 0n ? view : `${epoch}.${BigInt(view) - (epoch << VIEW_BITS)}`;
}

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${Number((value / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/**
 * Formats a span with its two largest units.
 * @param {number} ms
 */
export function span(ms) {
  if (ms < 999.5) return `${Number(ms.toPrecision(ms < 10 ? 2 : 3))} ms`;
  const seconds = Math.round(ms / 1000);
  const index = UNITS.findIndex(([, size]) => seconds >= size);
  const [[unit, size], smaller] = [UNITS[index], UNITS[index + 1]];
  const rest = smaller ? Math.floor((seconds % size) / smaller[1]) : 0;
  return `${count(Math.floor(seconds / size))}${unit}${rest > 0 ? ` ${rest}${smaller[0]}` : ""}`;
}

/**
 * Formats the distance from the cluster's time.
 * @param {string} time
 */
export function relative(time) {
  const ms = Date.parse(time) - now();
  if (ms > 0) return `in ${span(Math.max(ms, 1000))}`;
  // A list is up to one poll old, which must not make its events look overdue.
  return ms > -3000 ? "just now" : `${span(-ms)} ago`;
}

/**
 * Formats a time as `2027-01-05 09:00:00` in the chosen zone.
 * @param {string | number} time
 * @param {boolean} [withMs]
 */
export function dateTime(time, withMs = false) {
  const date = new Date(time);
  const shifted = new Date(date.getTime() - (showsUtc() ? 0 : date.getTimezoneOffset() * 60_000));
  return shifted.toISOString().slice(0, withMs ? -1 : -5).replace("T", " ");
}

/**
 * Turns a message of the node into a sentence.
 * @param {string} text
 */
export function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.?!]$/.test(text) ? "" : ".");
}

/**
 * Formats the reason of a failed attempt, which ends in a colon if the answer had no body.
 * @param {string} text
 */
export function failureReason(text) {
  return text.trim().replace(/:$/, "");
}

/**
 * Returns the curl command of a request to this node. It never contains the token.
 * @param {string} route
 * @param {object} body
 * @param {string} [method]
 */
export function curl(route, body, method) {
  const quote = (/** @type {string} */ text) => `'${text.replaceAll("'", "'\\''")}'`;
  const url = new URL(route, document.baseURI).href;
  const lines = [`curl ${method ? `-X ${method} ` : ""}${/^[\w:/.%=-]+$/.test(url) ? url : quote(url)}`];
  if (me()?.auth_enabled) lines.push('-H "Authorization: Bearer $CHRONON_TOKEN"');
  lines.push(`-d ${quote(JSON.stringify(body, null, 1).replace(/,\n */g, ", ").replace(/\n */g, ""))}`);
  return lines.join(" \\\n  ");
}

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch (error) {
    if (error instanceof SyntaxError) return false;
    throw error;
  }
}
