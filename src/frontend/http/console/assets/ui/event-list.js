// The events of a topic or of one of its consumer groups, with a tab for each state.

import { Problem, get, getPage, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, failureReason } from "../lib/format.js";
import { refusal } from "../lib/rights.js";
import { hrefWith, parameter } from "../lib/router.js";
import { empty, moment, refused, tabs } from "./blocks.js";
import { DUE, ID, LAST_FAILURE, PAYLOAD, eventKey, excerpt } from "./columns.js";
import { examples } from "./examples.js";
import { describeState, outcomeTone } from "./states.js";
import { cursorPager, table } from "./table.js";

export const TOPIC_STATES = ["scheduled", "ready", "processed", "expired"];
export const GROUP_STATES = ["buffered", "open", "resting", "dead", "processed"];

const PAGE_EVENTS = 25;
/** The attempts of each event cost one request. */
const PAGE_EVENTS_WITH_ATTEMPTS = 10;

/** @typedef {Api.Event & {attempts: Api.Attempt[]}} AttemptedEvent */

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
const NEXT_ATTEMPT = { title: "Next attempt", kind: "tight", cell: ({ delivery }) => moment(delivery?.time ?? null) };

/**
 * Loads the state and the page that the address names.
 * @param {string} topic
 * @param {string} group Empty for the whole topic.
 * @param {string[]} states The first is the default.
 * @param {AbortSignal} signal
 * @param {{withAttempts?: boolean}} [options]
 * @returns {Promise<View>}
 */
export async function loadEventList(topic, group, states, signal, { withAttempts = false } = {}) {
  const reason = refusal("read", topic, group || undefined);
  if (reason) return () => refused(reason);
  const [state, page] = [states.find((each) => each === parameter("state")) ?? states[0], parameter("page")];
  const query = { state, group, page, limit: withAttempts ? PAGE_EVENTS_WITH_ATTEMPTS : PAGE_EVENTS, encoding: "text" };
  const { rows, next } = await getPage(path`v1/topics/${topic}/events`, "events", signal, query);
  if (withAttempts) for (const row of rows) row.attempts = await attemptsOf(row, group, signal);
  const middle = withAttempts ? ATTEMPT_COLUMNS : [state === "resting" || state === "dead" ? LAST_FAILURE : PAYLOAD];
  const columns = [ID, DUE, ...middle, ...(state === "resting" ? [NEXT_ATTEMPT] : [])];
  return () => [
    tabs("State", states.map((each) => ({
      text: describeState(each)[1], address: hrefWith({ state: each, page: null }), isCurrent: each === state,
    }))),
    rows.length > 0 ? table(rows, eventKey, columns)
      : next ? h("p.blank", {}, "None so far. The next page searches further events.")
      : state === "scheduled" && !page
        ? empty("timeline", "Nothing is scheduled", "An event waits here until it falls due.", examples.event(topic))
        : h("p.blank", {}, `No ${page ? "further " : ""}event is in this state.`),
    cursorPager(page, next),
  ];
}

/**
 * @param {Api.Event} event
 * @param {string} group
 * @param {AbortSignal} signal
 */
async function attemptsOf({ topic, id, meta, partition, offset }, group, signal) {
  try {
    /** @type {Api.EventDetail} */
    const detail = await get(path`v1/topics/${topic}/events/${id}`, signal, { partition_key: meta?.partition_key });
    const fate = [detail, ...detail.others].find((each) => each.partition === partition && each.offset === offset);
    return fate?.attempts.filter((attempt) => attempt.group === group) ?? [];
  } catch (error) {
    // Retention may have removed the event since it was listed.
    if (error instanceof Problem && error.code === "not_found") return [];
    throw error;
  }
}
