// One event, with its content and its history.

import { get, path, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, sentence } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { refusal } from "../lib/rights.js";
import { href, parameter, queryString } from "../lib/router.js";
import { ask, button } from "../ui/actions.js";
import { card, facts, heading, link, moment, name, topicLink } from "../ui/blocks.js";
import { DUE, groupLink, webhookUrl } from "../ui/columns.js";
import { history, stages } from "../ui/history.js";
import { payloadCard } from "../ui/payload.js";
import { stateBadge } from "../ui/states.js";
import { table } from "../ui/table.js";

/** @returns {Page} */
export function event() {
  const [topic, id, partition_key] = ["topic", "id", "partition_key"].map(parameter);
  const route = path`v1/topics/${topic}/events/${id}`;
  return {
    title: id,
    intervalMs: 1_000,
    async load(signal) {
      /** @type {Api.EventDetail} */
      const detail = await get(route, signal, { partition_key, encoding: "text" });
      const url = webhookUrl(detail);
      return () => [
        heading([name(id), stateBadge(detail.state)],
          url ? ["Webhook to ", h("code", {}, name(url))] : ["Event in ", topicLink(topic)],
          detail.state === "scheduled" && changes(detail, route + queryString({ partition_key }))),
        stages(detail),
        h("div.split", {},
          h("div", {}, card("History", history(detail)), deliveries(detail), others(detail.others)),
          h("div", {}, payloadCard(detail), details(detail))),
      ];
    },
  };
}

/**
 * @param {Api.EventDetail} detail
 * @param {string} url
 */
function changes({ topic, id }, url) {
  const options = { refusal: refusal("publish", topic) };
  const move = async (/** @type {object} */ timing) => {
    const { due } = await send("PATCH", url, timing);
    return `The event is due at ${dateTime(due)}.`;
  };
  return [
    button("Run now", () => ask({
      title: "Run this event now?",
      text: [name(id), " falls due at once, instead of at its time."],
      verb: "Run now",
      change: () => move({ in: "0s" }),
    }), options),
    button("Reschedule", () => ask({
      title: "Reschedule this event",
      text: `Give a delay from now, or a time in ${zone()} such as 2030-01-05 09:00.`,
      input: { label: "Delay or time", value: "1h", presets: ["1m", "1h", "1d", "7d"] },
      verb: "Reschedule",
      change: (value) => move({ [/[-:]/.test(value) ? "at" : "in"]: value, zone: zone() }),
    }), options),
    button("Cancel event", () => ask({
      title: "Cancel this event?",
      text: [name(id), " will not be delivered."],
      verb: "Cancel event",
      isDestructive: true,
      change: () => send("DELETE", url).then(() => "The event is cancelled."),
    }), options),
  ];
}

/** @param {Api.EventDetail} detail */
function details({ topic, reason, due, key, ttl, meta, partition, offset }) {
  /** @type {[Child, Child][]} */
  const pairs = Object.entries(meta ?? {}).map(([term, value]) => [h("code", {}, name(term)), name(value)]);
  return card("Details", facts([
    ["Topic", topicLink(topic)],
    ["State", sentence(reason)],
    ["Due", due && `${dateTime(due)} ${zone()}`],
    ["Ordering key", key && name(key)],
    ["Time to live", ttl],
    ["Position", `Partition ${partition}, offset ${offset}`],
    ...pairs,
  ]));
}

/** @param {Api.EventDetail} detail */
function deliveries({ topic, deliveries: rows }) {
  return rows.length > 0 && card("Deliveries", table(rows, ({ group }) => [group], [
    { title: "Group", cell: ({ group }) => groupLink(topic, group) },
    { title: "State", cell: ({ state }) => stateBadge(state) },
    {
      title: "Actions", kind: "buttons",
      cell: ({ group, state }) => state === "dead" && link(href("dead-letters", { topic, group }), "Dead letters"),
    },
  ]));
}

/** @param {Api.Fate[]} fates */
function others(fates) {
  return fates.length > 0 && card("Other events with this id", table(fates, (fate) => [fate.partition, fate.offset], [
    { title: "State", cell: ({ state }) => stateBadge(state) },
    { title: "Accepted", kind: "tight", cell: ({ accepted }) => moment(accepted) },
    DUE,
    { title: "Position", cell: ({ partition, offset }) => `${partition}:${offset}` },
  ]));
}
