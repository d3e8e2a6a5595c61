// Recurring schedules, with their next times. The API lists them by topic, so a page may end at a topic.

import { PAGE_ROWS_MAX, getAll, getPage, path, send } from "../lib/api.js";
import { leftOut, noteLeftOut } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { bounded, dateTime, plural } from "../lib/format.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { ask, button } from "../ui/actions.js";
import { badge, card, empty, heading, link, moment, name, none, refused, stacked, topicLink } from "../ui/blocks.js";
import { examples } from "../ui/examples.js";
import { pauseButtons } from "../ui/pause.js";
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
      // The outage of a topic that is not listed does not make this page partial.
      const listing = AbortSignal.any([signal]);
      /** @type {Api.Topic[]} */
      const topics = (await getAll("v1/topics", "topics", listing)).filter((topic) => !refusal("read", topic.name));
      topics.sort((one, other) => (one.name < other.name ? -1 : 1));
      const readable = topics.map((topic) => topic.name);
      const searched = topics.filter((topic) => !chosen || topic.name === chosen);
      const { rows, next } = await loadSchedules(searched, leftOut(listing), page, signal);
      const reason = chosen ? refusal("read", chosen) : refusalEverywhere("read");
      return () => [
        heading("Schedules", "Events and webhooks that repeat, on a cron expression or at an interval."),
        card(bounded(plural(rows.length, "schedule")) + (page || next ? " on this page" : ""), [
          reason ? refused(reason)
            : rows.length > 0 ? pagedTable(rows, (each) => [each.topic, each.name], COLUMNS)
            : none(empty("schedules", page || next ? "No schedules in these topics" : "No schedules",
              "Publish an event with a cron expression to repeat it.", examples.schedule(chosen || undefined))),
          cursorPager(page, next, next ? "More topics or schedules follow." : ""),
        ], [readable.length > 0 && topicChoice(readable, chosen), rows.length > 0 && filterInput()]),
      ];
    },
  };
}

/**
 * @param {Api.Topic[]} topics By name.
 * @param {number[]} down The partitions that are unavailable.
 * @param {string} page The node's cursor within the first topic, a slash, and that topic's name.
 * @param {AbortSignal} signal
 * @returns {Promise<{rows: Api.Schedule[], next: string | null}>}
 */
async function loadSchedules(topics, down, page, signal) {
  const [cursor, ...first] = page.split("/");
  const remaining = topics.filter((topic) => topic.name >= first.join("/"));
  const rows = [];
  for (const [index, { name: topic, partitions }] of remaining.entries()) {
    if (index === PAGE_TOPICS || rows.length === PAGE_ROWS_MAX) return { rows, next: `/${topic}` };
    // The node would refuse the list, and that would hide the schedules of all other topics.
    if (partitions.every((partition) => down.includes(partition))) {
      noteLeftOut(signal, partitions);
      continue;
    }
    const query = { page: index === 0 ? decodeURIComponent(cursor) : "", limit: PAGE_ROWS_MAX - rows.length };
    const found = await getPage(path`v1/topics/${topic}/schedules`, "schedules", signal, query);
    rows.push(...found.rows);
    if (found.next) return { rows, next: `${encodeURIComponent(found.next)}/${topic}` };
  }
  return { rows, next: null };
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
  const options = { refusal: refusal("schedule", topic) };
  return [
    button("Run now", () => ask({
      title: "Run this schedule now?",
      text: ["This publishes one extra occurrence of ", name(schedule), "."],
      verb: "Run now",
      change: async () => ((await send("POST", `${route}/trigger`)).accepted
        ? `Published an occurrence of ${schedule}.`
        : `${schedule} already has an occurrence at this instant.`),
    }), options),
    pauseButtons({ route, name: schedule, isPaused: paused, ...options }),
    button("Delete", () => ask({
      title: "Delete this schedule?",
      text: [name(schedule), " will not occur again."],
      verb: "Delete",
      isDestructive: true,
      change: () => send("DELETE", route).then(afterDeletion).then(() => `Deleted ${schedule}.`),
    }), options),
  ];
}
