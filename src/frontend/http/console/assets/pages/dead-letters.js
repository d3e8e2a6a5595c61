// The consumer groups that have dead letters, and the letters of one group with redrive and discard.

import { get, getAll, getPage, path, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bounded, count, failureReason, plural } from "../lib/format.js";
import { refusal } from "../lib/rights.js";
import { href, parameter } from "../lib/router.js";
import { redraw } from "../lib/signals.js";
import { ask, button, perform } from "../ui/actions.js";
import { card, empty, heading, link, moment, name, none, topicLink } from "../ui/blocks.js";
import { ID, PAYLOAD, TOPIC, deadAmount, excerpt, groupKey, groupLink } from "../ui/columns.js";
import { letterOf, redrive, redriveAllButton, redriveMatchingButton } from "../ui/event-actions.js";
import { filterForm, hasFilter, searchEvents, showsFilter } from "../ui/event-filter.js";
import { PAGE_ROWS, cursorPager, filterInput, pagedTable, table } from "../ui/table.js";

const EXPLANATION = "An event becomes a dead letter when a consumer gives up on it, or after its last attempt.";
/** A page in the order of time makes a node scan all letters, which is too much for each refresh of a larger list. */
const SORTED_LETTERS_MAX = 20_000;

/** @returns {Page} */
export function deadLetters() {
  const [topic, group] = ["topic", "group"].map(parameter);
  return { title: "Dead letters", load: group ? lettersOf(topic, group) : loadGroups };
}

/** @type {Page["load"]} */
async function loadGroups(signal) {
  /** @type {Api.Group[]} */
  const groups = await getAll("v1/groups", "groups", signal);
  const rows = groups.filter(({ dead }) => dead > 0);
  const total = rows.reduce((sum, { dead }) => sum + dead, 0);
  const address = (/** @type {Api.Group} */ group) => href("dead-letters", { topic: group.topic, group: group.name });
  return () => [
    heading("Dead letters", "Events that a consumer group or an endpoint has given up on."),
    card(bounded(plural(total, "dead letter")),
      rows.length === 0 ? none(empty("check", "No dead letters", EXPLANATION)) : pagedTable(rows, groupKey, [
        { title: "Group", cell: (group) => link(address(group), group.name) },
        TOPIC,
        { title: "Dead letters", kind: "number", cell: deadAmount },
        { title: "Actions", kind: "buttons", cell: redriveAllButton },
      ]),
      rows.length > 0 && filterInput()),
  ];
}

/**
 * @param {string} topic
 * @param {string} groupName
 * @returns {Page["load"]}
 */
function lettersOf(topic, groupName) {
  const [route, page] = [path`v1/topics/${topic}/groups/${groupName}`, parameter("page")];
  /** @type {Set<string>} */
  const selected = new Set();

  /** Selects or deselects all of `letters`. */
  const checkbox = (/** @type {string} */ label, /** @type {Api.DeadLetter[]} */ letters) => h("input", {
    type: "checkbox", "aria-label": label, checked: letters.every(({ letter }) => selected.has(letter)),
    oninput: ({ target }) => {
      for (const { letter } of letters) selected[target.checked ? "add" : "delete"](letter);
      redraw();
    },
  });
  const selectionButtons = (/** @type {string[]} */ letters) => {
    const reason = refusal("manage", topic, groupName) ?? (letters.length > 0 ? undefined : "Select a letter first.");
    const discard = () => ask({
      title: `Discard ${plural(letters.length, "dead letter")}?`,
      text: ["They will never be delivered to ", name(groupName), "."],
      verb: "Discard",
      isDestructive: true,
      change: async () => {
        const { discarded } = await send("POST", `${route}/discard`, { letters });
        return `Discarded ${plural(discarded, "dead letter")}.`;
      },
    });
    return [
      letters.length > 0 && h("small", {}, `${count(letters.length)} selected`),
      button("Redrive", () => perform(() => redrive(topic, groupName, letters)), { refusal: reason }),
      button("Discard", discard, { refusal: reason }),
    ];
  };

  return async (signal) => {
    /** @type {Api.Group} */
    const group = await get(route, signal);
    const isFiltered = hasFilter();
    const { rows, next, problem } = await loadLetters(group, page, signal);
    for (const letter of selected) if (!rows.some((row) => row.letter === letter)) selected.delete(letter);
    const total = () => bounded(plural(group.dead, "dead letter"));
    return () => [
      heading("Dead letters", ["Of the group ", groupLink(topic, groupName), " in ", topicLink(topic)],
        group.dead > 0 && (showsFilter() || isFiltered ? redriveMatchingButton(group) : redriveAllButton(group))),
      card(isFiltered ? filteredTitle(group, rows.length, Boolean(page || next)) : total(), [
        (group.dead > 0 || hasFilter()) && filterForm(problem),
        rows.length === 0
          ? !problem && none(nothing(page, next))
          : table(rows, ({ letter }) => [letter], [
            {
              title: "Select", kind: "select", header: checkbox("Select all on this page", rows),
              cell: (row) => checkbox(`Select ${row.id}`, [row]),
            },
            ID,
            { title: "Last failure", cell: ({ reason }) => excerpt(failureReason(reason)) },
            PAYLOAD,
            { title: "Attempts", kind: "number", cell: ({ attempts }) => (attempts === null ? "–" : count(attempts)) },
            { title: "Given up", kind: "tight", cell: ({ died }) => moment(died) },
          ]),
        cursorPager(page, next),
      ], rows.length > 0 && selectionButtons([...selected])),
    ];
  };
}

/**
 * @param {string} page
 * @param {string | null} next
 */
function nothing(page, next) {
  if (!hasFilter()) return empty("check", page ? "No further dead letters" : "No dead letters", EXPLANATION);
  return h("p.blank", {}, next ? "None so far. The next page searches further letters." : "No dead letter matches.");
}

/**
 * @param {Api.Group} group
 * @param {number} shown The letters on this page.
 * @param {boolean} hasOtherPages
 */
function filteredTitle({ dead }, shown, hasOtherPages) {
  const share = `${bounded(count(shown))} of ${bounded(plural(dead, "dead letter"))}`;
  return `${share} ${shown === 1 ? "matches" : "match"}${hasOtherPages ? " on this page" : ""}`;
}

/**
 * Reads a page of the dead letters that match the filter, newest first.
 * @param {Api.Group} group
 * @param {string} page
 * @param {AbortSignal} signal
 * @returns {Promise<{rows: Api.DeadLetter[], next: string | null, problem?: string}>}
 */
async function loadLetters({ topic, name: group, dead }, page, signal) {
  // The token of a later page keeps the order of the first.
  const order = { newest_first: String(!page && dead <= SORTED_LETTERS_MAX) };
  const query = { page, limit: PAGE_ROWS, encoding: "text" };
  const found = hasFilter()
    ? await searchEvents(topic, signal, { ...query, state: "dead", group })
    : await getPage(path`v1/topics/${topic}/groups/${group}/dead-letters`, "dead_letters", signal,
      { ...query, ...order });
  const rows = hasFilter() ? found.rows.map(asLetter) : found.rows;
  return { ...found, rows: rows.sort((one, other) => Date.parse(other.died) - Date.parse(one.died)) };
}

/**
 * @param {Api.Event} event
 * @returns {Api.DeadLetter}
 */
function asLetter(event) {
  const { delivery } = event;
  const died = delivery?.time ?? "";
  return { ...event, letter: letterOf(event), attempts: null, died, reason: delivery?.reason ?? "" };
}
