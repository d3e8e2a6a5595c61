// Finds an id in all topics. A single match opens at once.

import { getPage } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { refusalEverywhere } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { redraw } from "../lib/signals.js";
import { card, empty, heading, link, moment, name, refused } from "../ui/blocks.js";
import { DUE, TOPIC } from "../ui/columns.js";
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
      return () => [
        heading("Search", "Find an event by its id, in every topic that you may read."),
        h("form.card.inline-form", { onsubmit },
          field("id", "Event id"), field("partition_key", "Partition key, if it has one"),
          h("button.primary", {}, "Search")),
        card("Results", [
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
 * @param {string} id
 * @param {boolean} hasMoreTopics
 */
function nothing(id, hasMoreTopics) {
  const reason = refusalEverywhere("read");
  if (reason) return refused(reason);
  if (!id) return empty("search", "Enter an id", "An occurrence of a schedule has the id NAME@TIME.");
  if (hasMoreTopics) return empty("search", "No match so far", "The next page searches further topics.");
  return empty("search", "No event has this id",
    ["The id ", h("code", {}, name(id)), " must match exactly. The event opens here as soon as it is published."]);
}
