// Turns the fields of the publish form into a request.

import { Problem, path } from "./api.js";
import { isJson } from "./format.js";

/**
 * @typedef {"kind" | "url" | "topic" | "id" | "key" | "ttl" | "payload" | "format" | "pairs" | "timing" | "in" | "at"
 *   | "cron" | "every" | "zone"} Field
 * @typedef {Record<Field, string>} Draft
 */

/** @type {Field[]} */
const TRIMMED_FIELDS = ["url", "topic", "id", "key", "ttl", "in", "at", "cron", "every", "zone"];

/**
 * Removes the blanks around the fields of one line. Nobody sees them, and they would make a new name.
 * @param {Draft} draft
 * @param {string[]} topics Those that exist, and so keep their blanks.
 * @returns {Draft}
 */
export function trimmed(draft, topics) {
  const tidy = { ...draft };
  for (const field of TRIMMED_FIELDS) tidy[field] = draft[field].trim();
  return topics.includes(draft.topic) ? { ...tidy, topic: draft.topic } : tidy;
}

/**
 * Returns the topic that gets the event. That of a webhook is named after its origin.
 * @param {Draft} draft
 */
export function topicOf({ kind, topic, url }) {
  if (kind !== "webhook") return topic;
  const { protocol, hostname, port } = new URL(url);
  return `webhook.${protocol.slice(0, -1)}.${hostname}.${port || (protocol === "https:" ? 443 : 80)}`;
}

/**
 * Returns the request, or the first problem that the node could not explain as well.
 * @param {Draft} draft
 * @returns {{route: string, body: Record<string, unknown>} | Problem}
 */
export function requestOf(draft) {
  const isWebhook = draft.kind === "webhook";
  const separator = isWebhook ? ":" : "=";
  /** @type {Map<string, string>} */
  const pairs = new Map();
  for (const line of draft.pairs.split("\n").filter((each) => each.trim() !== "")) {
    const at = line.indexOf(separator);
    if (at < 1) return invalid("pairs", `Write “${line}” as NAME${separator}VALUE.`);
    pairs.set(line.slice(0, at).trim(), line.slice(at + 1).trim());
  }
  if (draft.payload !== "") {
    if (draft.format === "json" && !isJson(draft.payload)) {
      return invalid("payload", "This is not valid JSON. Correct it, or choose the format Text.");
    }
    const hasType = [...pairs.keys()].some((name) => name.toLowerCase() === "content-type");
    if (!hasType && draft.format === "json") pairs.set("content-type", "application/json");
    else if (!hasType && isWebhook) pairs.set("content-type", "text/plain; charset=utf-8");
  }
  // The payload goes as a string even if it is JSON, so that large numbers stay exact.
  const map = pairs.size > 0 ? Object.fromEntries(pairs) : "";
  const content = isWebhook
    ? { url: draft.url, body: draft.payload, headers: map }
    : { payload: draft.payload, key: draft.key, meta: map };
  const timing = draft.timing === "now" ? {} : { [draft.timing]: draft[/** @type {Field} */ (draft.timing)] };
  const fields = { ...content, id: draft.id, ...timing, zone: usesZone(draft) ? draft.zone : "", ttl: draft.ttl };
  return {
    route: isWebhook ? "v1/webhooks" : path`v1/topics/${draft.topic}/events`,
    body: Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== "")),
  };
}

/** @param {Draft} draft */
export function usesZone({ timing }) {
  return timing === "at" || timing === "cron";
}

/** @param {Draft} draft */
export function repeats({ timing }) {
  return timing === "cron" || timing === "every";
}

/**
 * Returns the field of the form that a problem is about.
 * @param {Problem} problem
 */
export function fieldOf({ field }) {
  const name = field?.split(/[.[]/)[0];
  return name === "body" ? "payload" : name === "headers" || name === "meta" ? "pairs" : name;
}

export function randomId() {
  return [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {Field} field
 * @param {string} detail
 */
function invalid(field, detail) {
  return new Problem({ code: "invalid", field, detail });
}
