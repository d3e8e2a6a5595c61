// Recurring schedules, with their next times. The API lists them by topic, so pages count topics.

import { get, path, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, plural } from "../lib/format.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { ask, button, perform } from "../ui/actions.js";
import { badge, card, empty, heading, link, moment, name, refused, stacked, topicLink } from "../ui/blocks.js";
import { examples } from "../ui/examples.js";
import { pauseBadge } from "../ui/states.js";
import { cursorPager, filterInput, pagedTable } from "../ui/table.js";

const PAGE_TOPICS = 25;

/** @type {import("../ui/table.js").Column<Api.Schedule>[]} */
const COLUMNS = [
  { title: "Schedule", cell: (each) => stacked(scheduleLink(each), topicLink(each.topic)) },
  { title: "Repeats", cell: rule },
  { title: "Status", cell: scheduleBadge },
  { title: "Next", kind: "tight", cell: ({ next }) => moment(next[0] ?? null) },
  { title: "Then", kind: "tight", cell: ({ next }) => next.slice(1, 3).map((at) => h("small.row", {}, dateTime(at))) },
  { title: "Actions", kind: "buttons", cell: (each) => scheduleButtons(each) },
];

/** @returns {Page} */
export function schedules() {
  const [chosen, page] = ["topic", "page"].map(parameter);
  return {
    title: "Schedules",
    intervalMs: 5_000,
    async load(signal) {
      /** @type {Api.Topic[]} */
      const topics = (await get("v1/topics", signal)).topics;
      const readable = topics.map((topic) => topic.name).filter((topic) => !refusal("read", topic)).sort();
      const remaining = readable.filter((topic) => (chosen ? topic === chosen : topic >= page));
      const shown = remaining.slice(0, PAGE_TOPICS);
      /** @type {Api.Schedule[]} */
      const rows = [];
      for (const topic of shown) rows.push(...(await get(path`v1/topics/${topic}/schedules`, signal)).schedules);
      const reason = chosen ? refusal("read", chosen) : refusalEverywhere("read");
      const next = remaining[PAGE_TOPICS] ?? null;
      return () => [
        heading("Schedules", "Events and webhooks that repeat, on a cron expression or at an interval."),
        card(plural(rows.length, "schedule"), [
          reason ? refused(reason)
            : rows.length > 0 ? pagedTable(rows, (each) => [each.topic, each.name], COLUMNS)
            : empty("schedules", page || next ? "No schedules in these topics" : "No schedules",
              "Publish an event with a cron expression to repeat it.", examples.schedule(chosen || undefined)),
          cursorPager(page, next, `Searched ${shown.length} of ${plural(readable.length, "topic")}`),
        ], [readable.length > 0 && topicChoice(readable, chosen), rows.length > 0 && filterInput()]),
      ];
    },
  };
}

/**
 * @param {string[]} topics
 * @param {string} chosen
 */
function topicChoice(topics, chosen) {
  return h("select", { "aria-label": "Topic", oninput: (e) => go(href("schedules", { topic: e.target.value })) },
    h("option", { value: "" }, "All topics"),
    topics.map((topic) => h("option", { value: topic, selected: topic === chosen }, topic)));
}

/** @param {Api.Schedule} schedule */
function scheduleLink(schedule) {
  return link(href("schedule", { topic: schedule.topic, name: schedule.name }), schedule.name);
}

/** @param {Api.Schedule} schedule */
export function scheduleBadge({ paused, next }) {
  return paused || next[0] ? pauseBadge(paused) : badge("plain", "Ended");
}

/** @param {Api.Schedule} schedule */
export function rule({ cron, every, zone, start, end, count, jitter, catch_up }) {
  const options = [
    cron && zone,
    start && `from ${dateTime(start)}`,
    end && `until ${dateTime(end)}`,
    count && plural(count, "time"),
    jitter && `jitter ${jitter}`,
    catch_up !== "all" && `catch-up: ${catch_up}`,
  ];
  return stacked(h("code", {}, cron ?? `every ${every}`), options.filter(Boolean).join(" · "));
}

/**
 * @param {Api.Schedule} schedule
 * @param {() => void} [afterDeletion]
 */
export function scheduleButtons({ topic, name: schedule, paused }, afterDeletion) {
  const route = path`v1/topics/${topic}/schedules/${schedule}`;
  const options = { refusal: refusal("manage", topic) };
  return [
    button("Run now", () => ask({
      title: "Run this schedule now?",
      text: ["This publishes one extra occurrence of ", name(schedule), "."],
      verb: "Run now",
      change: async () => ((await send("POST", `${route}/trigger`)).accepted
        ? `Published an occurrence of ${schedule}.`
        : `${schedule} already has an occurrence at this instant.`),
    }), options),
    button(paused ? "Resume" : "Pause", () => perform(async () => {
      await send("POST", `${route}/${paused ? "resume" : "pause"}`);
      return `${paused ? "Resumed" : "Paused"} ${schedule}.`;
    }), options),
    button("Delete", () => ask({
      title: "Delete this schedule?",
      text: [name(schedule), " will not occur again."],
      verb: "Delete",
      isDestructive: true,
      change: () => send("DELETE", route).then(afterDeletion).then(() => `Deleted ${schedule}.`),
    }), options),
  ];
}
