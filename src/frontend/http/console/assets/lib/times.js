// Resolves the times that people type. The node reads them, so they mean the same as in every other interface.

import { Problem, get } from "./api.js";
import { dateTime, span } from "./format.js";
import { zone as shownZone } from "./preferences.js";

/**
 * Returns the instant that a text names, and the cluster's time.
 * @param {string} text
 * @param {string} zone It applies unless the text has its own.
 * @returns {Promise<{at: string, time: string}>}
 */
export function resolveTime(text, zone) {
  return get("v1/clock", new AbortController().signal, { at: text, zone });
}

/**
 * Returns the instant of a due time. The node would take one in the past for "now", but in a form it is a typo.
 * @param {string} text
 * @param {string} zone
 * @param {string} alternative The control that does make an event due at once.
 */
export async function resolveDueTime(text, zone, alternative) {
  const { at, time } = await resolveTime(text, zone);
  const ageMs = Date.parse(time) - Date.parse(at);
  if (ageMs <= 0) return at;
  const detail = `${dateTime(at)} ${shownZone()} was ${span(ageMs)} ago. Correct it, or choose “${alternative}”.`;
  throw new Problem({ code: "invalid", field: "at", detail });
}

/**
 * Tells a time from a span, such as `90s` or `01:30:00`.
 * @param {string} text
 */
export function isTime(text) {
  return /\d{4}-\d|\d[-/.]\d+[-/.]\d|^\d{8}T/i.test(text);
}
