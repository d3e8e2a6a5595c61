// Plots scheduled events in one lane for each topic. The axis is logarithmic, so that the next
// seconds and the next month fit together.

import { h, svg } from "../lib/dom.js";
import { dateTime, plural } from "../lib/format.js";
import { eventHref } from "../lib/router.js";
import { now } from "../lib/session.js";
import { topicLink } from "./blocks.js";

const LANES_MAX = 8;
const SLOTS = 90;
/** The scale is nearly linear below this many seconds. */
const LINEAR_SECONDS = 5;
/** @type {[string, number][]} */
const TICKS = [
  ["now", 0], ["10s", 10], ["1m", 60], ["10m", 600], ["1h", 3_600], ["6h", 21_600], ["1d", 86_400],
  ["7d", 604_800], ["30d", 2_592_000], ["1y", 31_536_000], ["10y", 315_360_000],
];

/** @param {Api.Event[]} events By due time. */
export function dueChart(events) {
  const secondsTo = (/** @type {Api.Event} */ { due }) => (due ? Math.max(0, (Date.parse(due) - now()) / 1000) : 0);
  const furthest = Math.max(60, ...events.map(secondsTo));
  const end = TICKS.find(([, seconds]) => seconds >= furthest)?.[1] ?? furthest;
  const position = (/** @type {number} */ seconds) =>
    Math.log1p(seconds / LINEAR_SECONDS) / Math.log1p(end / LINEAR_SECONDS);
  const ticks = TICKS.filter(([, seconds]) => seconds <= end)
    .map(([label, seconds]) => ({ label, x: `${position(seconds) * 100}%` }));

  const lane = (/** @type {Child} */ label, /** @type {Api.Event[]} */ own, /** @type {number} */ index) => {
    /** @type {Map<number, Api.Event[]>} */
    const slots = new Map();
    for (const event of own) {
      const slot = Math.round(position(secondsTo(event)) * SLOTS);
      slots.set(slot, [...(slots.get(slot) ?? []), event]);
    }
    return h(`div.lane.color-${index % 4}`, {}, h("div", {}, label), svg("svg", { "aria-hidden": "true" },
      ticks.map(({ x }) => svg("line.grid", { x1: x, x2: x, y1: 0, y2: "100%" })),
      [...slots.values()].map((slot) => mark(slot, position(secondsTo(slot[0]))))));
  };
  const topics = [...new Set(events.map(({ topic }) => topic))];
  const named = topics.slice(0, LANES_MAX).sort();
  const others = events.filter(({ topic }) => !named.includes(topic));
  return h("div.lanes", {},
    named.map((topic, index) => lane(topicLink(topic), events.filter((event) => event.topic === topic), index)),
    others.length > 0 && lane(plural(topics.length - LANES_MAX, "other topic"), others, LANES_MAX),
    h("div.lane.axis", { "aria-hidden": "true" }, h("div"),
      svg("svg", {}, ticks.map(({ label, x }) => svg("text", { x, y: 18 }, label)))));
}

/**
 * Draws events that are too close to tell apart as one larger dot, which links to the first.
 * @param {Api.Event[]} events
 * @param {number} position
 */
function mark(events, position) {
  const [first] = events;
  const more = events.length > 1 ? `, and ${plural(events.length - 1, "more event")}` : "";
  return svg("a", { href: eventHref(first), tabindex: -1 },
    svg("title", {}, `${first.id}${first.due ? ` at ${dateTime(first.due)}` : ""}${more}`),
    svg("circle", { cx: `${position * 100}%`, cy: "50%", r: Math.min(13, 3.5 + 1.5 * Math.sqrt(events.length)) }));
}
