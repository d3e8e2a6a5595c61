// All endpoints, with their breakers and backlogs.

import { get } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { refusalEverywhere } from "../lib/rights.js";
import { href } from "../lib/router.js";
import { amount, card, empty, heading, link, name, refused, stacked } from "../ui/blocks.js";
import { TOPIC, deadAmount, groupKey, pauseGroupButton } from "../ui/columns.js";
import { examples } from "../ui/examples.js";
import { breakerBadge, consumerBadge } from "../ui/states.js";
import { filterInput, pagedTable } from "../ui/table.js";

/** @typedef {Api.Endpoint & {backlog?: Api.Group}} Row */

/** @type {import("../ui/table.js").Column<Row>[]} */
const COLUMNS = [
  {
    title: "Endpoint",
    cell: (row) => stacked(link(href("endpoint", { topic: row.topic, name: row.name }), row.name), name(targetOf(row))),
  },
  TOPIC,
  { title: "Status", cell: (row) => row.backlog && consumerBadge(row.backlog, row) },
  { title: "Breaker", cell: breakerBadge },
  { title: "Lag", kind: "number", cell: ({ backlog }) => backlog && amount(backlog.lag) },
  { title: "Retrying", kind: "number", cell: ({ backlog }) => backlog && amount(backlog.resting, "warn") },
  { title: "Dead", kind: "number", cell: ({ backlog }) => backlog && deadAmount(backlog) },
  { title: "Actions", kind: "buttons", cell: ({ backlog }) => backlog && pauseGroupButton(backlog) },
];

/** @returns {Page} */
export function endpoints() {
  return {
    title: "Endpoints",
    async load(signal) {
      /** @type {[{endpoints: Api.Endpoint[]}, {groups: Api.Group[]}]} */
      const [list, { groups }] = await Promise.all([get("v1/endpoints", signal), get("v1/groups", signal)]);
      const backlogs = new Map(groups.map((group) => [JSON.stringify(groupKey(group)), group]));
      /** @type {Row[]} */
      const rows = list.endpoints.map((each) => ({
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
