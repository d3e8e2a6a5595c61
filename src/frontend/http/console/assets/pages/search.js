// Finds an id in all topics, or the events of one topic that match a filter. A single match of an id opens at once.

import { get, getPage, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { redraw } from "../lib/signals.js";
import { card, empty, heading, link, moment, name, refused } from "../ui/blocks.js";
import { DUE, TOPIC } from "../ui/columns.js";
import { GROUP_STATES, TOPIC_STATES, groupChoice, groupCounts, loadEventList } from "../ui/event-list.js";
import { stateBadge } from "../ui/states.js";
import { cursorPager, table } from "../ui/table.js";

/** @returns {Page} */
export function search() {
  const [id, partition_key, page] = ["id", "partition_key", "page"].map(parameter);
  const address = (/** @type {Api.Fate} */ { topic }) => href("event", { topic, id, partition_key });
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
    go(href("search", typed));
  };
  return {
    title: "Search",
    async load(signal) {
      /** @type {{rows: Api.Fate[], next: string | null}} */
      const { rows, next } = id
        ? await getPage("v1/events", "events", signal, { id, partition_key, page })
        : { rows: [], next: null };
      if (rows.length === 1 && !page && !next && !signal.aborted) location.replace(address(rows[0]));
      const inTopic = id ? undefined : await loadTopicSearch(signal);
      return () => [
        heading("Search", "Find an id in all topics, or search one topic by state, key, flow, meta and time."),
        h("form.card.inline-form", { onsubmit },
          field("id", "Event id"), field("partition_key", "Partition key, if it has one"),
          h("button.primary", {}, "Search")),
        inTopic ? inTopic() : card("Results", [
          rows.length === 0 ? nothing(id, next !== null) : table(rows, ({ topic }) => [topic], [
            { title: "Event", cell: (fate) => link(address(fate), fate.id) },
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

/**
 * @param {AbortSignal} signal
 * @returns {Promise<View>}
 */
async function loadTopicSearch(signal) {
  const [topic, group] = ["topic", "group"].map(parameter);
  /** @type {Api.Topic[]} */
  const topics = (await get("v1/topics", signal)).topics;
  const readable = topics.map((each) => each.name).filter((each) => !refusal("read", each)).sort();
  const oninput = (/** @type {{target: HTMLSelectElement}} */ { target }) =>
    go(href("search", { topic: target.value }));
  const topicChoice = () => readable.length > 0 && h("select", { "aria-label": "Topic", oninput },
    h("option", { value: "" }, "Choose a topic"),
    readable.map((each) => h("option", { value: each, selected: each === topic }, each)));
  if (!topic) return () => card("Results", nothing("", false), topicChoice());
  /** @type {Api.Group[]} */
  const groups = (await get(path`v1/topics/${topic}/groups`, signal)).groups;
  const events = await loadEventList(topic, group, group ? GROUP_STATES : TOPIC_STATES, signal);
  const counts = group
    ? groupCounts(groups.find((each) => each.name === group))
    : { scheduled: topics.find((each) => each.name === topic)?.counters.scheduled ?? 0 };
  return () => card("Results", events(counts), [topicChoice(), groupChoice(groups)]);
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
  return empty("search", "No event has this id",
    ["The id ", h("code", {}, name(id)), " must match exactly. The event opens here as soon as it is published."]);
}
