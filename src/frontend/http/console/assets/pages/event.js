// One event, with its content, its history and its results.

import { PAGE_ROWS_MAX, get, getPage, path, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, dateTime, relative, sentence } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { refusal } from "../lib/rights.js";
import { href, hrefWith, parameter, queryString } from "../lib/router.js";
import { isTime, resolveDueTime } from "../lib/times.js";
import { ask, button } from "../ui/actions.js";
import { card, facts, heading, link, moment, name, topicLink } from "../ui/blocks.js";
import { DUE, groupLink, webhookUrl } from "../ui/columns.js";
import { cancelButton, redriveButton } from "../ui/event-actions.js";
import { history, stages } from "../ui/history.js";
import { contentFacts } from "../ui/job-facts.js";
import { payloadCard } from "../ui/payload.js";
import { isUnfinished, stateBadge } from "../ui/states.js";
import { table } from "../ui/table.js";

/** @type {Api.Content} */
const NO_CONTENT = { encoding: null, key: null, ttl: null, meta: null };

/** @returns {Page} */
export function event() {
  const [topic, id, partition_key, position] = ["topic", "id", "partition_key", "position"].map(parameter);
  const route = path`v1/topics/${topic}/events/${id}`;
  return {
    title: id,
    intervalMs: 1_000,
    async load(signal) {
      /** @type {Api.EventDetail} */
      const foremost = await get(route, signal, { partition_key, encoding: "text" });
      const other = foremost.others.find((fate) => positionOf(fate) === position);
      const detail = other ? await detailOfOther(foremost, other, signal) : foremost;
      /** @type {Api.Outcome | undefined} */
      const outcome = other || detail.state === "scheduled"
        ? undefined
        : await get(`${route}/outcome`, signal, { partition_key, encoding: "text" });
      const attempts = outcome?.deliveries.flatMap((delivery) => delivery.attempts) ?? [];
      const fate = attempts.length > 0 ? { ...detail, attempts } : detail;
      const url = webhookUrl(detail);
      return () => [
        heading([name(id), stateBadge(detail.state)],
          url ? ["Webhook to ", h("code", {}, name(url))] : ["Event in ", topicLink(topic)],
          [
            detail.state === "scheduled" && moves(detail, route + queryString({ partition_key })),
            isUnfinished(detail.state) && cancelButton("Cancel event", { topic, id, partition_key }),
            redriveOfOnlyLetter(detail),
          ]),
        stages(fate),
        h("div.split", {},
          h("div", {}, card("History", history(fate)), deliveries(detail), others(detail.others)),
          h("div", {}, outcome && results(detail, outcome), payloadCard(detail), details(detail))),
      ];
    },
  };
}

/** @param {{partition: number, offset: string}} found */
function positionOf({ partition, offset }) {
  return `${partition}:${offset}`;
}

/**
 * The node sends the content of only the foremost event of an id. A list has that of another, at its due time.
 * @param {Api.EventDetail} foremost
 * @param {Api.Fate} fate
 * @param {AbortSignal} signal
 * @returns {Promise<Api.EventDetail>}
 */
async function detailOfOther(foremost, fate, signal) {
  const { topic, state, due } = fate;
  const siblings = [foremost, ...foremost.others].filter((each) => each !== fate);
  if (!due || state === "cancelled") return { ...NO_CONTENT, ...fate, others: siblings };
  const group = state === "dead" ? fate.deliveries.find((delivery) => delivery.state === state)?.group : undefined;
  const period = { due_from: due, due_before: new Date(Date.parse(due) + 1).toISOString() };
  const query = { state, group, ...period, limit: PAGE_ROWS_MAX, encoding: "text" };
  const { rows } = await getPage(path`v1/topics/${topic}/events`, "events", signal, query);
  const content = rows.find((row) => positionOf(row) === positionOf(fate)) ?? NO_CONTENT;
  return { ...content, ...fate, others: siblings };
}

/**
 * A move takes every scheduled event of the id.
 * @param {Api.EventDetail} detail
 * @param {string} url
 */
function moves({ topic, id, others: siblings }, url) {
  const options = { refusal: refusal("publish", topic) };
  const total = 1 + siblings.filter(({ state }) => state === "scheduled").length;
  const scope = total > 1 && ` This moves all ${count(total)} scheduled events with this id.`;
  const move = async (/** @type {Record<string, string>} */ timing) => {
    const { due } = await send("PATCH", url, timing);
    return `The event is due at ${dateTime(due)} ${zone()}, ${relative(due)}.`;
  };
  return [
    button("Run now", () => ask({
      title: "Run this event now?",
      text: [name(id), " falls due at once, instead of at its time.", scope],
      verb: "Run now",
      change: () => move({ in: "0s" }),
    }), options),
    button("Reschedule", () => ask({
      title: "Reschedule this event",
      text: [`Give a delay from now, or a time such as 2030-01-05 09:00, in ${zone()} unless it names a zone.`, scope],
      input: { label: "Delay or time", value: "1h", presets: ["1m", "1h", "1d", "7d"] },
      verb: "Reschedule",
      change: async (text) =>
        move(isTime(text) ? { at: await resolveDueTime(text, zone(), "Run now") } : { in: text, zone: zone() }),
    }), options),
  ];
}

/**
 * With several dead letters, the table of deliveries has a button for each.
 * @param {Api.EventDetail} detail
 */
function redriveOfOnlyLetter(detail) {
  const dead = detail.deliveries.filter(({ state }) => state === "dead");
  return dead.length === 1 && redriveButton(detail, dead[0].group);
}

/**
 * @param {Api.EventDetail} detail
 * @param {Api.Outcome} outcome
 */
function results({ state }, outcome) {
  if (outcome.results.length === 0) {
    return state === "processed" && outcome.may_lack_results
      && card("Result", h("p.blank", {}, "If it had one, newer results have displaced it."));
  }
  return outcome.results.map(({ group, encoding, result, result_base64 }) =>
    payloadCard({ encoding, payload: result, payload_base64: result_base64 }, `Result of ${group}`));
}

/** @param {Api.EventDetail} detail */
function details(detail) {
  const { topic, reason, due, partition, offset } = detail;
  return card("Details", facts([
    ["Topic", topicLink(topic)],
    ["State", sentence(reason)],
    ["Due", due && `${dateTime(due)} ${zone()}`],
    ["Position", `Partition ${partition}, offset ${offset}`],
    ...contentFacts(detail),
  ]));
}

/** @param {Api.EventDetail} detail */
function deliveries(detail) {
  const { topic, deliveries: rows } = detail;
  const hasSeveralLetters = rows.filter(({ state }) => state === "dead").length > 1;
  return rows.length > 0 && card("Deliveries", table(rows, ({ group }) => [group], [
    { title: "Group", cell: ({ group }) => groupLink(topic, group) },
    { title: "State", cell: ({ state }) => stateBadge(state) },
    {
      title: "Actions", kind: "buttons",
      cell: ({ group, state }) => state === "dead" && h("div.actions", {},
        link(href("dead-letters", { topic, group }), "Dead letters"),
        hasSeveralLetters && redriveButton(detail, group)),
    },
  ]));
}

/** @param {Api.Fate[]} fates */
function others(fates) {
  return fates.length > 0 && card("Other events with this id", table(fates, (fate) => [fate.partition, fate.offset], [
    { title: "State", cell: ({ state }) => stateBadge(state) },
    { title: "Accepted", kind: "tight", cell: ({ accepted }) => moment(accepted) },
    DUE,
    { title: "Position", cell: (fate) => link(hrefWith({ position: positionOf(fate) }), positionOf(fate)) },
  ]));
}
