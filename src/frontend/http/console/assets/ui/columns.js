// The columns and controls that several pages have for events, consumer groups and endpoints.

import { path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { failureReason } from "../lib/format.js";
import { ENDPOINT_PREFIX } from "../lib/groups.js";
import { refusal } from "../lib/rights.js";
import { eventHref, href } from "../lib/router.js";
import { amount, link, moment, name, stacked, topicLink } from "./blocks.js";
import { pauseButtons } from "./pause.js";
import { consumerBadge } from "./states.js";

/** @template Row @typedef {import("./table.js").Column<Row>} Column */
/** @typedef {import("../lib/groups.js").GroupRow} GroupRow */

const EXCERPT_LENGTH_MAX = 200;

/** @param {Api.Event} event */
export function eventKey({ topic, partition, offset }) {
  return [topic, partition, offset];
}

/** @param {Api.Group} group */
export function groupKey(group) {
  return [group.topic, group.name];
}

/**
 * Returns the URL of an event that `POST /v1/webhooks` has created.
 * @param {{topic: string, meta: Record<string, string> | null}} event
 */
export function webhookUrl({ topic, meta }) {
  return topic.startsWith("webhook.") ? meta?.url : undefined;
}

/** @param {string} text */
export function excerpt(text) {
  const start = text.slice(0, EXCERPT_LENGTH_MAX);
  return h("code.excerpt", { title: start }, start);
}

/** @type {Column<Api.Event>} */
export const ID = {
  title: "Event",
  cell: (event) => {
    const url = webhookUrl(event);
    const id = refusal("read", event.topic) ? name(event.id) : link(eventHref(event), event.id);
    return url ? stacked(id, name(url)) : id;
  },
};

/** @type {Column<{topic: string}>} */
export const TOPIC = { title: "Topic", cell: ({ topic }) => topicLink(topic) };

/** @type {Column<{due: string | null}>} */
export const DUE = { title: "Due", kind: "tight", cell: ({ due }) => moment(due) };

/** @type {Column<Api.Event>} */
export const PAYLOAD = {
  title: "Payload",
  cell: ({ payload, encoding }) =>
    payload ? excerpt(payload) : h("span.faint", {}, encoding === "base64" ? "Binary" : "Empty"),
};

/** @type {Column<Api.Event>} */
export const LAST_FAILURE = {
  title: "Last failure",
  cell: ({ delivery }) => (delivery?.reason ? excerpt(failureReason(delivery.reason)) : "–"),
};

/**
 * Links to a consumer group, or to its endpoint.
 * @param {string} topic
 * @param {string} group
 */
export function groupLink(topic, group) {
  const isEndpoint = group.startsWith(ENDPOINT_PREFIX) && !refusal("manage", topic);
  const endpoint = href("endpoint", { topic, name: group.slice(ENDPOINT_PREFIX.length) });
  return link(isEndpoint ? endpoint : href("group", { topic, group }), group);
}

/** @param {Api.Group} group */
export function deadAmount(group) {
  return amount(group.dead, "bad", href("dead-letters", { topic: group.topic, group: group.name }));
}

/** @param {Api.Group} group */
export function pauseGroupButtons({ topic, name: group, paused }) {
  const route = path`v1/topics/${topic}/groups/${group}`;
  return pauseButtons({ route, name: group, isPaused: paused, refusal: refusal("manage", topic, group) });
}

/** @type {Column<GroupRow>[]} */
export const GROUP_COLUMNS = [
  { title: "Group", cell: (group) => groupLink(group.topic, group.name) },
  TOPIC,
  { title: "Status", cell: (group) => consumerBadge(group, group.endpoint) },
  { title: "Members", kind: "number", cell: (group) => amount(group.members) },
  { title: "Lag", kind: "number", cell: (group) => amount(group.lag) },
  { title: "In flight", kind: "number", cell: (group) => amount(group.open) },
  { title: "In backoff", kind: "number", cell: (group) => amount(group.resting, "warn") },
  { title: "Dead", kind: "number", cell: deadAmount },
  { title: "Actions", kind: "buttons", cell: pauseGroupButtons },
];
