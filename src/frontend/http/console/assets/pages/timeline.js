// The scheduled events of all topics, by due time.

import { getPage } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bounded, plural } from "../lib/format.js";
import { refusalEverywhere } from "../lib/rights.js";
import { parameter } from "../lib/router.js";
import { card, empty, heading, none, refused } from "../ui/blocks.js";
import { DUE, ID, PAYLOAD, TOPIC, eventKey } from "../ui/columns.js";
import { dueChart } from "../ui/due-chart.js";
import { CANCEL } from "../ui/event-actions.js";
import { examples } from "../ui/examples.js";
import { cursorPager, table } from "../ui/table.js";

const PAGE_EVENTS = 100;

/** @returns {Page} */
export function timeline() {
  const page = parameter("page");
  return {
    title: "Timeline",
    async load(signal) {
      const { rows, next } = await getPage("v1/due", "events", signal, { limit: PAGE_EVENTS, page, encoding: "text" });
      const reason = refusalEverywhere("read");
      const scope = () => `${bounded(plural(rows.length, "event"))}${page || next ? " on this page" : ""}`;
      return () => [
        heading("Timeline", "The events that fall due next, in all topics."),
        rows.length > 0 && card("Time until due", dueChart(rows), h("small", {}, `${scope()} · logarithmic scale`)),
        card("Scheduled events", [
          rows.length > 0 ? table(rows, eventKey, [DUE, ID, TOPIC, PAYLOAD, CANCEL])
            : reason ? refused(reason)
            : none(empty("timeline", page ? "No further events" : "Nothing is scheduled",
              "An event waits here until it falls due.", examples.webhook())),
          cursorPager(page, next),
        ]),
      ];
    },
  };
}
