// All topics, with their counters.

import { getAll } from "../lib/api.js";
import { bounded, bytes, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { me } from "../lib/session.js";
import { amount, card, empty, heading, topicLink } from "../ui/blocks.js";
import { examples } from "../ui/examples.js";
import { pauseBadge } from "../ui/states.js";
import { filterInput, pagedTable } from "../ui/table.js";

/** @type {import("../ui/table.js").Column<Api.Topic>[]} */
const COLUMNS = [
  { title: "Topic", cell: ({ name }) => topicLink(name) },
  { title: "Status", cell: ({ settings }) => pauseBadge(settings.paused) },
  { title: "Groups", kind: "number", cell: ({ groups }) => amount(groups.length) },
  { title: "Published", kind: "number", cell: ({ counters }) => amount(counters.published_total) },
  { title: "Scheduled", kind: "number", cell: ({ counters }) => amount(counters.scheduled) },
  { title: "Lag", kind: "number", cell: ({ counters }) => amount(counters.lag) },
  {
    title: "Dead", kind: "number",
    cell: ({ name, counters }) => amount(counters.dead, "bad", href("dead-letters", { filter: name })),
  },
  { title: "Retained", kind: "number", cell: ({ counters }) => bounded(bytes(counters.retained_bytes)) },
];

/** @returns {Page} */
export function topics() {
  return {
    title: "Topics",
    async load(signal) {
      /** @type {Api.Topic[]} */
      const rows = await getAll("v1/topics", "topics", signal);
      return () => [
        heading("Topics", "A topic holds events, and each of its consumer groups receives all of them."),
        rows.length > 0
          ? card(plural(rows.length, "topic"), pagedTable(rows, ({ name }) => [name], COLUMNS), filterInput())
          : card("0 topics", me()?.creates_topics
            ? empty("topics", "No topics", "The first event creates its topic.", examples.event())
            : empty("topics", "No topics", "Create a topic before you publish to it.", examples.topic())),
      ];
    },
  };
}
