// All endpoints, with their breakers and backlogs.

import { getAll } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { loadGroups } from "../lib/groups.js";
import { refusalEverywhere } from "../lib/rights.js";
import { href } from "../lib/router.js";
import { amount, badge, card, empty, heading, link, name, refused, stacked } from "../ui/blocks.js";
import { TOPIC, deadAmount, groupKey, pauseGroupButtons } from "../ui/columns.js";
import { examples } from "../ui/examples.js";
import { breakerBadge, consumerBadge } from "../ui/states.js";
import { filterInput, pagedTable } from "../ui/table.js";

/** @typedef {Api.Endpoint & {backlog?: import("../lib/groups.js").GroupRow}} Row */

/** @type {import("../ui/table.js").Column<Row>[]} */
const COLUMNS = [
  {
    title: "Endpoint",
    cell: (row) => stacked(link(href("endpoint", { topic: row.topic, name: row.name }), row.name), name(targetOf(row))),
  },
  TOPIC,
  { title: "Status", cell: (row) => (row.backlog ? consumerBadge(row.backlog, row) : badge("plain", "Unknown")) },
  { title: "Breaker", cell: breakerBadge },
  { title: "Lag", kind: "number", cell: ({ backlog }) => backlog && amount(backlog.lag) },
  { title: "In backoff", kind: "number", cell: ({ backlog }) => backlog && amount(backlog.resting, "warn") },
  { title: "Dead", kind: "number", cell: ({ backlog }) => backlog && deadAmount(backlog) },
  { title: "Actions", kind: "buttons", cell: ({ backlog }) => backlog && pauseGroupButtons(backlog) },
];

/** @returns {Page} */
export function endpoints() {
  return {
    title: "Endpoints",
    async load(signal) {
      const [list, groups] = await Promise.all([getAll("v1/endpoints", "endpoints", signal), loadGroups("", signal)]);
      const backlogs = new Map(groups.map((group) => [JSON.stringify(groupKey(group)), group]));
      /** @type {Row[]} */
      const rows = list.map((each) => ({
        ...each, backlog: backlogs.get(JSON.stringify([each.topic, each.group])),
      }));
      const reason = refusalEverywhere("manage");
      return () => [
        heading("Endpoints", "An endpoint posts the events of a topic to a URL, or forwards them to another topic."),
        card(plural(rows.length, "endpoint"),
          rows.length > 0 ? pagedTable(rows, (row) => [row.topic, row.name, row.target], COLUMNS)
            : reason ? refused(reason)
            : empty("endpoints", "No endpoints", "The first webhook to a host creates one.", examples.webhook()),
          rows.length > 0 && filterInput()),
      ];
    },
  };
}

/**
 * An endpoint that `POST /v1/webhooks` has created posts to any path of one origin.
 * @param {Api.Endpoint} endpoint
 */
export function targetOf({ target }) {
  return target.replace(/^origin:(.*)/, "$1/*");
}
