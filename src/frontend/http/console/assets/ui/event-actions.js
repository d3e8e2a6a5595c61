// The buttons that cancel events and redrive dead letters, wherever those are shown.

import { PAGE_ROWS_MAX, get, getAll, path, send } from "../lib/api.js";
import { leftOut } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { count, plural } from "../lib/format.js";
import { refusal } from "../lib/rights.js";
import { nameOf, queryString } from "../lib/router.js";
import { ask, button, examineAndAsk, perform } from "./actions.js";
import { name } from "./blocks.js";
import { applyFilter, criteria, criteriaFacts, searchEvents, zoneOf } from "./event-filter.js";
import { isUnfinished } from "./states.js";

/** The most events of one state that an action by filter reads. */
const MATCHES_MAX = 10_000;
const SPARED = "A filter leaves out the planned occurrences of a schedule: pause it, or cancel them one by one.";

/** @typedef {{group: string, number: number, isBound?: boolean}} Loss The dead letters that a cancel deletes. */

/** @type {import("./table.js").Column<Api.Event>} */
export const CANCEL = { title: "Actions", kind: "buttons", cell: (event) => cancelButton("Cancel", nameOf(event)) };

/** @type {import("./table.js").Column<Api.Event>} */
export const REDRIVE = {
  title: "Actions", kind: "buttons",
  cell: (event) => event.delivery && redriveButton(event, event.delivery.group),
};

/**
 * A cancel takes every unfinished event of the id with its dead letters, so the dialog counts both.
 * @param {string} label
 * @param {Api.EventName} event
 */
export function cancelButton(label, event) {
  const { topic, id, partition_key } = event;
  const url = path`v1/topics/${topic}/events/${id}` + queryString({ partition_key, only: "unfinished" });
  const act = () => examineAndAsk(async (signal) => {
    const fates = await unfinishedFates(event, signal);
    const number = fates?.length;
    const isSingle = number === undefined || number <= 1;
    const subject = number === undefined ? ["Every unfinished event with the id ", name(id)]
      : isSingle ? name(id)
      : [`All ${count(number)} unfinished events with the id `, name(id)];
    return {
      title: isSingle ? "Cancel this event?" : `Cancel ${plural(number, "event")}?`,
      text: [subject, " will not be delivered to any consumer group from now on."],
      details: fates ? lossWarning(lossesOf(fates)) : h("p", {}, "Its dead letters in other groups are deleted too."),
      verb: isSingle ? "Cancel event" : "Cancel events",
      isDestructive: true,
      change: async () => {
        const { was } = await send("DELETE", url);
        const result = isSingle ? "The event is cancelled." : "The events are cancelled.";
        return was === "running" ? `${result} A consumer may still finish the work.` : result;
      },
    };
  });
  return button(label, act, { refusal: refusal("publish", topic) });
}

/**
 * Counts the events that match the filter of the form, and then asks whether to cancel them.
 * @param {string} topic
 */
export function cancelMatchingButton(topic) {
  const cancel = (/** @type {Record<string, unknown>} */ body) =>
    send("POST", path`v1/topics/${topic}/cancel`, body, { allowsPartial: false });
  /** @type {(signal: AbortSignal) => Promise<import("./actions.js").Question | string>} */
  const examine = async (signal) => {
    const filter = cancelFilter();
    const { matched } = await cancel({ ...filter, dry_run: true });
    if (matched === 0) return `No matching event can be cancelled: finished ones stay. ${SPARED}`;
    return {
      title: `Cancel ${plural(matched, "event")}?`,
      text: ["This cancels the unfinished events of ", name(topic), " that match, in all tabs and consumer groups."],
      details: [criteriaFacts(), lossWarning(await matchingLosses(topic, signal)), h("small", {}, SPARED)],
      verb: "Cancel events",
      isDestructive: true,
      change: async () => {
        const { cancelled, running } = await cancel(filter);
        return `Cancelled ${plural(cancelled, "event")}${running > 0 ? `, with ${count(running)} in flight` : ""}.`;
      },
    };
  };
  const act = async () => (await applyFilter()) && examineAndAsk(examine);
  return button("Cancel matching", act, { refusal: refusal("manage", topic) });
}

/**
 * @param {{topic: string, partition: number, seq?: string | null}} event
 * @param {string} group
 */
export function redriveButton(event, group) {
  const change = () => redrive(event.topic, group, [letterOf(event)]);
  const options = { refusal: refusal("manage", event.topic, group) };
  return Boolean(event.seq) && button("Redrive", () => perform(change), { ...options, symbol: "retry" });
}

/** @param {Api.Group} group */
export function redriveAllButton({ topic, name: group, dead }) {
  const route = path`v1/topics/${topic}/groups/${group}/redrive`;
  return button("Redrive all", () => ask({
    title: "Redrive all dead letters?",
    text: [name(group), ` gets its ${plural(dead, "dead letter")} again, and their attempts count from 1.`],
    verb: "Redrive all",
    change: async () => {
      const { redriven } = await send("POST", route, { all: true }, { allowsPartial: false });
      return `Redrove ${plural(redriven, "dead letter")}.`;
    },
  }), { symbol: "retry", refusal: refusal("manage", topic, group) });
}

/**
 * Selects the dead letters that match the filter of the form, on all pages, and asks whether to redrive those.
 * @param {Api.Group} group
 */
export function redriveMatchingButton({ topic, name: group }) {
  /** @type {(signal: AbortSignal) => Promise<import("./actions.js").Question | string>} */
  const examine = async (signal) => {
    const { letters, hasMore } = await matchingLetters(topic, { state: "dead", group }, signal);
    const doubt = leftOut(signal).length > 0 ? " The unavailable partitions may have more." : "";
    if (letters.length === 0) return `No matching dead letter was found.${doubt}`;
    const rest = hasMore ? " More may match, so repeat this afterwards." : doubt;
    return {
      title: `Redrive ${plural(letters.length, "dead letter")}?`,
      text: [name(group), ` gets those that match again, and their attempts count from 1.${rest}`],
      details: criteriaFacts(),
      verb: "Redrive matching",
      change: () => redrive(topic, group, letters),
    };
  };
  const act = async () => (await applyFilter()) && examineAndAsk(examine);
  return button("Redrive matching", act, { symbol: "retry", refusal: refusal("manage", topic, group) });
}

/**
 * Redrives the named letters. The outage of other partitions does not concern them.
 * @param {string} topic
 * @param {string} group
 * @param {string[]} letters
 */
export async function redrive(topic, group, letters) {
  const route = path`v1/topics/${topic}/groups/${group}/redrive`;
  let redriven = 0;
  for (let from = 0; from < letters.length; from += PAGE_ROWS_MAX) {
    const body = { letters: letters.slice(from, from + PAGE_ROWS_MAX) };
    redriven += (await send("POST", route, body, { allowsPartial: true })).redriven;
  }
  if (redriven === letters.length) return `Redrove ${plural(redriven, "dead letter")}.`;
  const result = `Redrove ${count(redriven)} of ${plural(letters.length, "dead letter")}.`;
  throw new Error(`${result} The rest have left the list meanwhile, or their partitions are unavailable.`);
}

/**
 * Returns the name that an event has among the dead letters of a consumer group.
 * @param {{partition: number, seq?: string | null}} event
 */
export function letterOf({ partition, seq }) {
  return `${partition}:${seq}`;
}

/**
 * Returns nothing if the caller may not look the id up.
 * @param {Api.EventName} event
 * @param {AbortSignal} signal
 */
async function unfinishedFates({ topic, id, partition_key }, signal) {
  if (refusal("read", topic)) return undefined;
  /** @type {Api.EventDetail} */
  const detail = await get(path`v1/topics/${topic}/events/${id}`, signal, { partition_key, encoding: "text" });
  return [detail, ...detail.others].filter(({ state }) => isUnfinished(state));
}

/**
 * @param {Api.Fate[]} fates
 * @returns {Loss[]}
 */
function lossesOf(fates) {
  const deliveries = fates.flatMap((fate) => fate.deliveries);
  const groups = deliveries.filter(({ state }) => state === "dead").map(({ group }) => group);
  return [...new Set(groups)].map((group) => ({ group, number: groups.filter((each) => each === group).length }));
}

/**
 * Counts the dead letters whose events match the filter and are unfinished, because another group still has them.
 * @param {string} topic
 * @param {AbortSignal} signal
 * @returns {Promise<Loss[]>}
 */
async function matchingLosses(topic, signal) {
  /** @type {Api.Group[]} */
  const groups = await getAll(path`v1/topics/${topic}/groups`, "groups", signal);
  const affected = groups.filter(({ dead }) => dead > 0);
  if (groups.length < 2 || affected.length === 0) return [];
  const ready = await matchingLetters(topic, { state: "ready" }, signal);
  const unfinished = new Set(ready.letters);
  const losses = [];
  for (const { name: group } of affected) {
    const { letters, hasMore } = await matchingLetters(topic, { state: "dead", group }, signal);
    const number = letters.filter((letter) => unfinished.has(letter)).length;
    const isBound = hasMore || (ready.hasMore && number < letters.length);
    if (number > 0 || isBound) losses.push({ group, number, isBound });
  }
  return losses;
}

/** @param {Loss[]} losses */
function lossWarning(losses) {
  return losses.length > 0 && h("p.error", {}, "This also deletes ", losses.map(({ group, number, isBound }, index) =>
    [index > 0 && ", ", isBound && "at least ", `${plural(number, "dead letter")} of `, name(group)]),
  ". A deleted letter cannot be redriven.");
}

/**
 * Returns the events that match the filter, by the names that they have or would have as dead letters.
 * @param {string} topic
 * @param {{state: "dead" | "ready", group?: string}} list
 * @param {AbortSignal} signal
 */
async function matchingLetters(topic, list, signal) {
  const filter = criteria();
  /** @type {string[]} */
  const letters = [];
  let page = "";
  do {
    const limit = Math.min(PAGE_ROWS_MAX, MATCHES_MAX - letters.length);
    const { rows, next, problem } = await searchEvents(topic, signal, { ...list, page, limit }, filter);
    if (problem) throw new Error(problem);
    letters.push(...rows.map(letterOf));
    page = next ?? "";
  } while (page && letters.length < MATCHES_MAX);
  return { letters, hasMore: page !== "" };
}

/** A body has its meta as an object, where a query has `name=value`. */
function cancelFilter() {
  const { meta, ...texts } = criteria();
  if (meta !== "" && !meta.includes("=")) throw new Error(`Write the meta “${meta}” as NAME=VALUE.`);
  const [metaName, ...value] = meta.split("=");
  const given = Object.entries(texts).filter(([, text]) => text !== "");
  const pair = meta ? { [metaName]: value.join("=") } : undefined;
  return { ...Object.fromEntries(given), meta: pair, zone: zoneOf(texts) };
}
