// The consumer groups of all topics.

import { h } from "../lib/dom.js";
import { bounded, plural } from "../lib/format.js";
import { loadGroups } from "../lib/groups.js";
import { href } from "../lib/router.js";
import { card, empty, heading, none } from "../ui/blocks.js";
import { GROUP_COLUMNS, groupKey } from "../ui/columns.js";
import { examples } from "../ui/examples.js";
import { filterInput, pagedTable } from "../ui/table.js";

/** @returns {Page} */
export function groups() {
  return {
    title: "Consumer groups",
    async load(signal) {
      const rows = await loadGroups("", signal);
      return () => [
        heading("Consumer groups", "The members of a group share the events of its topic.",
          h("a.button", { href: href("kafka-groups") }, "Kafka groups")),
        card(bounded(plural(rows.length, "group")),
          rows.length > 0
            ? pagedTable(rows, groupKey, GROUP_COLUMNS)
            : none(empty("groups", "No consumer groups", "The first claim creates a group.", examples.claim())),
          rows.length > 0 && filterInput()),
      ];
    },
  };
}
