// Finds an id in all topics, or the events of one topic that match a filter. A single match of an id opens at once.

import { getAll, getPage, path } from "../lib/api.js";
import { leftOut } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { me } from "../lib/session.js";
import { redraw } from "../lib/signals.js";
import { card, empty, heading, link, moment, name, none, refused, stacked } from "../ui/blocks.js";
import { DUE, TOPIC } from "../ui/columns.js";
import { GROUP_STATES, TOPIC_STATES, groupChoice, groupCounts, loadEventList } from "../ui/event-list.js";
import { stateBadge } from "../ui/states.js";
import { cursorPager, table } from "../ui/table.js";

/** @returns {Page} */
export function search() {
  const [id, partition_key, page] = ["id", "partition_key", "page"].map(parameter);
  const address = (/** @type {Api.Fate} */ fate) =>
    href("event", { topic: fate.topic, id, partition_key: fate.partition_key });
  const typed = { id, partition_key };
  const field = (/** @type {keyof typeof typed} */ key, /** @type {string} */ label) =>
    h("label.field", {}, h("span", {}, label), h("input", {
      value: typed[key], required: key === "id", spellcheck: "false",
      oninput: (event) => {
        typed[key] = event.target.value;
        redraw();
      },
    }));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    go(href("search", { id: typed.id.trim(), partition_key: typed.partition_key.trim() }));
  };
  return {
    title: "Search",
    async load(signal) {
      const { rows, next } = id ? await findId(id, partition_key, page, signal) : { rows: [], next: null };
      const isOnlyMatch = rows.length === 1 && !page && !next && leftOut(signal).length === 0;
      if (isOnlyMatch && !signal.aborted) location.replace(address(rows[0]));
      const inTopic = id ? undefined : await loadTopicSearch(signal);
      return () => [
        heading("Search", "Find an id in all topics, or search one topic by state, key, flow, meta and time."),
        h("form.card.inline-form", { onsubmit },
          field("id", "Event id"), field("partition_key", "Partition key, if it has one"),
          h("button.primary", {}, "Search")),
        inTopic ? inTopic() : card("Results", [
          rows.length === 0 ? nothing(id, next !== null) : table(rows, (fate) => [fate.topic, fate.partition_key], [
            { title: "Event", cell: (fate) => stacked(link(address(fate), fate.id), keyNote(fate)) },
            TOPIC,
            { title: "State", cell: ({ state }) => stateBadge(state) },
            { title: "Accepted", kind: "tight", cell: ({ accepted }) => moment(accepted) },
            DUE,
          ]),
          cursorPager(page, next),
        ]),
      ];
    },
  };
}

/** @param {Api.Fate} fate */
function keyNote({ partition_key }) {
  return partition_key && ["Partition key ", name(partition_key)];
}

/**
 * @param {string} id
 * @param {string} partition_key
 * @param {string} page
 * @param {AbortSignal} signal
 * @returns {Promise<{rows: Api.Fate[], next: string | null}>}
 */
async function findId(id, partition_key, page, signal) {
  const { rows, next } = await getPage("v1/events", "events", signal, { id, partition_key, page });
  const identity = me()?.identity;
  // The webhooks of an identity have its name as their partition key.
  if (rows.length === 0 && !partition_key && !page && !next && identity && !identity.admin) {
    return findId(id, identity.name, page, signal);
  }
  return { rows: rows.map((fate) => ({ partition_key, ...fate })), next };
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<View>}
 */
async function loadTopicSearch(signal) {
  const [topic, group] = ["topic", "group"].map(parameter);
  /** @type {Api.Topic[]} */
  const topics = await getAll("v1/topics", "topics", signal);
  const readable = topics.map((each) => each.name).filter((each) => !refusal("read", each)).sort();
  const oninput = (/** @type {{target: HTMLSelectElement}} */ { target }) =>
    go(href("search", { topic: target.value }));
  const topicChoice = () => readable.length > 0 && h("select", { "aria-label": "Topic", oninput },
    h("option", { value: "" }, "Choose a topic"),
    readable.map((each) => h("option", { value: each, selected: each === topic }, each)));
  if (!topic) return () => card("Results", nothing("", false), topicChoice());
  /** @type {Api.Group[]} */
  const groups = await getAll(path`v1/topics/${topic}/groups`, "groups", signal);
  const events = await loadEventList(topic, group, group ? GROUP_STATES : TOPIC_STATES, signal);
  const counts = group
    ? groupCounts(groups.find((each) => each.name === group))
    : { scheduled: topics.find((each) => each.name === topic)?.counters.scheduled ?? 0 };
  return () => card("Results", events(counts, groups), [topicChoice(), groupChoice(groups)]);
}

/**
 * @param {string} id
 * @param {boolean} hasMoreTopics
 */
function nothing(id, hasMoreTopics) {
  const reason = refusalEverywhere("read");
  if (reason) return refused(reason);
  if (!id) return empty("search", "Enter an id or choose a topic", "An occurrence of a schedule has the id NAME@TIME.");
  if (hasMoreTopics) return empty("search", "No match so far", "The next page searches further topics.");
  return none(empty("search", "No event has this id", [
    "The id ", h("code", {}, name(id)), " must match exactly. Once an event is due, its partition key is needed too. ",
    "The event opens here as soon as it is published.",
  ]));
}
