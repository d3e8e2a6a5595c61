// One consumer group: its deliveries, its workers, its tasks, its limits and its settings.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { span } from "../lib/format.js";
import { loadGroup } from "../lib/groups.js";
import { refusal } from "../lib/rights.js";
import { href, parameter, setParameters } from "../lib/router.js";
import { amount, card, facts, heading, moment, name, none, refused, tiles, topicLink } from "../ui/blocks.js";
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
      const [events, limits, list, tasks] = await Promise.all([
        loadEventList(topic, groupName, GROUP_STATES, signal),
        reason ? undefined : get(`${route}/limits`, signal),
        reason ? undefined : get(`${route}/workers`, signal),
        reason ? undefined : get(`${route}/tasks`, signal),
      ]);
      const deadLetters = href("dead-letters", { topic, group: groupName });
      return () => [
        heading([name(groupName), consumerBadge(found)], ["Consumer group of ", topicLink(topic)],
          pauseGroupButtons(found)),
        tiles([
          { label: "Lag", value: found.lag, note: "Due and unsettled" },
          { label: "In flight", value: found.open, note: "Held by consumers" },
          { label: "In backoff", value: found.resting, note: "Awaiting a retry", tone: "warn" },
          { label: "Dead letters", value: found.dead, note: "Given up", tone: "bad", address: deadLetters },
        ]),
        h("div.split", {},
          h("div", {}, card("Workers", reason ? refused(reason) : workers(list.workers))),
          h("div", {}, limits && limitsCard(limits))),
        tasks && tasksCard(tasks),
        card("Deliveries", events(groupCounts(found))),
        settings(found),
      ];
    },
  };
}

/** @param {Api.Worker[]} rows */
function workers(rows) {
  if (rows.length === 0) {
    return none(h("p.blank", {}, "No worker is connected. A subscription without a worker's name is not listed."));
  }
  return pagedTable(rows, (worker) => [worker.name], [
    { title: "Worker", cell: (worker) => name(worker.name) },
    { title: "In flight", kind: "number", cell: ({ open }) => amount(open) },
  ]);
}

/** @param {Api.TaskList} list */
function tasksCard({ waiting_since, tasks }) {
  if (!waiting_since && tasks.length === 0) return undefined;
  const waiting = waiting_since && facts([["Oldest waiting event", moment(waiting_since)]]);
  const table = tasks.length > 0 && pagedTable(tasks, (task) => [task.name], [
    { title: "Task", cell: (task) => name(task.name) },
    { title: "Succeeded", kind: "number", cell: ({ succeeded }) => amount(succeeded) },
    { title: "Failed attempts", kind: "number", cell: ({ failed }) => amount(failed, "warn") },
    { title: "Mean run time", kind: "number", cell: ({ mean_ms }) => span(mean_ms) },
    { title: "95% within", kind: "number", cell: ({ p95_within_ms: ms }) => (ms ? span(ms) : "Over an hour") },
  ]);
  return card(table ? "Tasks" : "Waiting", h("div", {}, waiting, table));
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
