// One consumer group: its deliveries, its workers, its limits and its settings.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { loadGroup } from "../lib/groups.js";
import { refusal } from "../lib/rights.js";
import { href, parameter, setParameters } from "../lib/router.js";
import { amount, card, facts, heading, name, none, refused, tiles, topicLink } from "../ui/blocks.js";
import { pauseGroupButtons } from "../ui/columns.js";
import { GROUP_STATES, firstState, groupCounts, loadEventList } from "../ui/event-list.js";
import { attemptsText, limitsCard } from "../ui/job-facts.js";
import { consumerBadge } from "../ui/states.js";
import { pagedTable } from "../ui/table.js";

/** @returns {Page} */
export function group() {
  const [topic, groupName] = ["topic", "group"].map(parameter);
  const route = path`v1/topics/${topic}/groups/${groupName}`;
  return {
    title: groupName,
    async load(signal) {
      const found = await loadGroup(topic, groupName, signal);
      if (!parameter("state") && !signal.aborted) setParameters({ state: firstState(found) });
      const reason = refusal("read", topic, groupName);
      const [events, limits, list] = await Promise.all([
        loadEventList(topic, groupName, GROUP_STATES, signal),
        reason ? undefined : get(`${route}/limits`, signal),
        reason ? undefined : get(`${route}/workers`, signal),
      ]);
      const deadLetters = href("dead-letters", { topic, group: groupName });
      return () => [
        heading([name(groupName), consumerBadge(found)], ["Consumer group of ", topicLink(topic)],
          pauseGroupButtons(found)),
        tiles([
          { label: "Lag", value: found.lag, note: "Due and unsettled" },
          { label: "In flight", value: found.open, note: "Held by consumers" },
          { label: "Retrying", value: found.resting, note: "Backing off", tone: "warn" },
          { label: "Dead letters", value: found.dead, note: "Given up", tone: "bad", address: deadLetters },
        ]),
        h("div.split", {},
          h("div", {}, card("Workers", reason ? refused(reason) : workers(list.workers))),
          h("div", {}, limits && limitsCard(limits))),
        card("Deliveries", events(groupCounts(found))),
        settings(found),
      ];
    },
  };
}

/** @param {Api.Worker[]} rows */
function workers(rows) {
  if (rows.length === 0) return none(h("p.blank", {}, "No worker has claimed lately. Subscriptions are not listed."));
  return pagedTable(rows, (worker) => [worker.name], [
    { title: "Worker", cell: (worker) => name(worker.name) },
    { title: "In flight", kind: "number", cell: ({ open }) => amount(open) },
  ]);
}

/** @param {Api.Group} found */
function settings({ max_attempts, backoff, max_backoff, lease, ordered }) {
  return card("Settings", h("div.wide-facts", {}, facts([
    ["Attempts", attemptsText(max_attempts)],
    ["Backoff", `${backoff} to ${max_backoff}`],
    ["Lease", lease],
    ["Ordered", ordered ? "By key" : "No"],
  ])));
}
