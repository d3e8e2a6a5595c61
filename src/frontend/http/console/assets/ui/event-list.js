// The events of a topic or of one of its consumer groups, with a tab for each state.

import { Problem, get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bounded, count, dateTime, failureReason } from "../lib/format.js";
import { refusal } from "../lib/rights.js";
import { nameOf, parameter } from "../lib/router.js";
import { empty, moment, name, none, refused, tabs } from "./blocks.js";
import { DUE, ID, LAST_FAILURE, PAYLOAD, eventKey, excerpt } from "./columns.js";
import { CANCEL, REDRIVE, cancelMatchingButton } from "./event-actions.js";
import { applyFilter, filterForm, hasFilter, linkKeepingFilter, searchEvents, showsFilter } from "./event-filter.js";
import { examples } from "./examples.js";
import { describeState, isUnfinished, outcomeTone } from "./states.js";
import { cursorPager, table } from "./table.js";

export const TOPIC_STATES = ["scheduled", "ready", "processed", "expired"];
export const GROUP_STATES = ["buffered", "open", "resting", "dead", "processed"];

const PAGE_EVENTS = 25;
/** The attempts of each event cost one request. */
const PAGE_EVENTS_WITH_ATTEMPTS = 10;

/** @typedef {Api.Event & {attempts: Api.Attempt[]}} AttemptedEvent */
/** @typedef {Record<string, number>} StateCounts The events in those states that the node counts. */

/** @type {import("./table.js").Column<AttemptedEvent>[]} */
const ATTEMPT_COLUMNS = [
  {
    title: "Attempts",
    cell: ({ attempts }) => attempts.length === 0 ? h("span.faint", {}, "None") : h("ol.attempts", {},
      attempts.map(({ number, at, outcome, status }) =>
        h(`li.${outcomeTone(outcome)}`, { title: `Attempt ${number}, ${dateTime(at)}` }, status ?? outcome))),
  },
  {
    title: "Last failure",
    cell: ({ attempts }) => {
      const reason = attempts.findLast(({ outcome }) => outcome === "failed")?.reason;
      return reason ? excerpt(failureReason(reason)) : "–";
    },
  },
];

/** @type {import("./table.js").Column<Api.Event>} */
const FLOW = { title: "Flow", cell: ({ flow }) => (flow ? name(flow) : "–") };

/** @type {import("./table.js").Column<Api.Event>} */
const NEXT_ATTEMPT = { title: "Next attempt", kind: "tight", cell: ({ delivery }) => moment(delivery?.time ?? null) };

/**
 * Loads the state, the filter and the page that the address names.
 * @param {string} topic
 * @param {string} group Empty for the whole topic.
 * @param {string[]} states The first is the default.
 * @param {AbortSignal} signal
 * @param {{withAttempts?: boolean}} [options]
 * @returns {Promise<(counts: StateCounts, groups?: Api.Group[]) => Child>} `groups` are those of the topic.
 */
export async function loadEventList(topic, group, states, signal, { withAttempts = false } = {}) {
  const reason = refusal("read", topic, group || undefined);
  if (reason) return () => refused(reason);
  const [state, page] = [states.find((each) => each === parameter("state")) ?? states[0], parameter("page")];
  const query = { state, group, page, limit: withAttempts ? PAGE_EVENTS_WITH_ATTEMPTS : PAGE_EVENTS };
  const { rows, next, problem } = await searchEvents(topic, signal, query);
  if (withAttempts) for (const row of rows) row.attempts = await attemptsOf(row, group, signal);
  const isFiltered = hasFilter();
  const columns = [
    ID,
    ...(rows.some(({ flow }) => flow) ? [FLOW] : []),
    DUE,
    ...(withAttempts ? ATTEMPT_COLUMNS : [state === "resting" || state === "dead" ? LAST_FAILURE : PAYLOAD]),
    ...(state === "resting" ? [NEXT_ATTEMPT] : []),
    ...(state === "dead" ? [REDRIVE] : isUnfinished(state) ? [CANCEL] : []),
  ];
  const nothing = () => next ? h("p.blank", {}, "None so far. The next page searches further events.")
    : state === "scheduled" && !page && !isFiltered
      ? empty("timeline", "Nothing is scheduled", "An event waits here until it falls due.", examples.event(topic))
      : h("p.blank", {}, `No ${page ? "further " : ""}event ${isFiltered ? "matches" : "is"} in this state.`);
  const tally = (/** @type {number | undefined} */ number) =>
    !isFiltered && number !== undefined && h("small", {}, bounded(count(number)));
  return (counts, groups = []) => [
    tabs("State", [
      ...states.map((each) => ({
        text: [describeState(each)[1], tally(counts[each])],
        isCurrent: each === state,
        ...linkKeepingFilter({ state: each }),
      })),
      // Only a consumer group has dead letters, so the tabs of the whole topic lead there.
      ...groups.filter(({ dead }) => !group && dead > 0).map((each) => ({
        text: ["Dead in ", name(each.name), tally(each.dead)],
        isCurrent: false,
        ...linkKeepingFilter({ group: each.name, state: "dead" }),
      })),
    ]),
    filterForm(problem, showsFilter() && cancelMatchingButton(topic)),
    rows.length > 0 ? table(rows, eventKey, columns) : !problem && none(nothing()),
    cursorPager(page, next),
  ];
}

/**
 * @param {Api.Group | undefined} group
 * @returns {StateCounts}
 */
export function groupCounts(group) {
  if (!group) return {};
  const { lag, open, resting, dead } = group;
  return { buffered: Math.max(0, lag - open - resting), open, resting, dead };
}

/**
 * Chooses the tab that most needs attention.
 * @param {Api.Group} group
 */
export function firstState({ resting, open, lag, dead }) {
  return resting > 0 ? "resting" : open > 0 ? "open" : lag > 0 ? "buffered" : dead > 0 ? "dead" : "processed";
}

/**
 * Chooses between a whole topic and one of its consumer groups, and keeps the filter.
 * @param {Api.Group[]} groups
 */
export function groupChoice(groups) {
  const oninput = (/** @type {{target: HTMLSelectElement}} */ { target }) =>
    applyFilter({ group: target.value, state: null });
  return groups.length > 0 && h("select", { "aria-label": "Consumer group", oninput },
    h("option", { value: "" }, "The whole topic"),
    groups.map((group) => h("option", { value: group.name, selected: group.name === parameter("group") }, group.name)));
}

/**
 * @param {Api.Event} event
 * @param {string} group
 * @param {AbortSignal} signal
 */
async function attemptsOf(event, group, signal) {
  const { topic, id, partition_key } = nameOf(event);
  const { partition, offset } = event;
  try {
    /** @type {Api.EventDetail} */
    const detail = await get(path`v1/topics/${topic}/events/${id}`, signal, { partition_key });
    const fate = [detail, ...detail.others].find((each) => each.partition === partition && each.offset === offset);
    return fate?.attempts.filter((attempt) => attempt.group === group) ?? [];
  } catch (error) {
    // Retention may have removed the event since it was listed.
    if (error instanceof Problem && error.code === "not_found") return [];
    throw error;
  }
}
