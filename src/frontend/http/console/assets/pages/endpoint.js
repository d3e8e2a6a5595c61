// One endpoint: its breaker, its backlog with the failed attempts, and its settings.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, plural, span } from "../lib/format.js";
import { loadGroup } from "../lib/groups.js";
import { href, parameter, setParameters } from "../lib/router.js";
import { card, facts, heading, name, notice, tiles, topicLink } from "../ui/blocks.js";
import { pauseGroupButtons } from "../ui/columns.js";
import { firstState, groupCounts, loadEventList } from "../ui/event-list.js";
import { limitsCard } from "../ui/job-facts.js";
import { breakerBadge, consumerBadge } from "../ui/states.js";
import { targetOf } from "./endpoints.js";

const STATES = ["resting", "buffered", "open", "dead", "processed"];

/** @returns {Page} */
export function endpoint() {
  const [topic, endpointName] = ["topic", "name"].map(parameter);
  return {
    title: endpointName,
    async load(signal) {
      /** @type {Api.Endpoint} */
      const found = await get(path`v1/topics/${topic}/endpoints/${endpointName}`, signal);
      const group = await loadGroup(topic, found.group, signal);
      if (!parameter("state") && !signal.aborted) setParameters({ state: firstState(group) });
      const events = await loadEventList(topic, found.group, STATES, signal, { withAttempts: true });
      /** @type {Api.Limits} */
      const limits = await get(path`v1/topics/${topic}/endpoints/${endpointName}/limits`, signal);
      const deadLetters = href("dead-letters", { topic, group: found.group });
      return () => [
        heading([name(endpointName), consumerBadge(group, found)],
          ["Endpoint from ", topicLink(topic), " to ", h("code", {}, name(targetOf(found)))], pauseGroupButtons(group)),
        warning(found),
        tiles([
          { label: "Lag", value: group.lag, note: "Due and unsettled" },
          { label: "In flight", value: group.open, note: "Held for a request" },
          { label: "In backoff", value: group.resting, note: "Awaiting a retry", tone: "warn" },
          { label: "Failures", value: found.breaker?.failures ?? 0, note: "In a row", tone: "warn" },
          { label: "Dead letters", value: group.dead, note: "Given up", tone: "bad", address: deadLetters },
        ]),
        card("Deliveries", events(groupCounts(group))),
        settings(found),
        limitsCard(limits),
      ];
    },
  };
}

/** @param {Api.Endpoint} found */
function warning({ forbidden, breaker }) {
  if (forbidden) {
    return notice("bad", "The target is not allowed.", "Add a prefix of it to the node's setting “webhooks”.");
  }
  if (!breaker || breaker.state === "closed") return false;
  const cause = `Node ${breaker.node} has seen ${plural(breaker.failures, "failure")} in a row.`;
  return breaker.state === "open"
    ? notice("bad", "The circuit breaker is open.", `${cause} One event probes the target in ${span(breaker.open_ms)}.`)
    : notice("warn", "The circuit breaker is half open.", `${cause} The next event probes the target.`);
}

/** @param {Api.Endpoint} found */
function settings(found) {
  const threshold = found.breaker_failures > 0 && ` Opens after ${plural(found.breaker_failures, "failure")}`;
  return card("Settings", h("div.wide-facts", {}, facts([
    ["Breaker", [breakerBadge(found), threshold]],
    ["Attempts", found.max_attempts > 0 ? `Up to ${count(found.max_attempts)}` : "No limit"],
    ["Backoff", `${found.backoff} to ${found.max_backoff}`],
    ["Timeout", found.timeout],
    ["Concurrency", `${count(found.concurrency)} for each partition`],
    ["Rate", found.rate > 0 ? `${count(found.rate)} a second` : "No limit"],
    ["Ordered", found.ordered ? "By key" : "No"],
    ["Signed", found.signed ? "Yes" : "No"],
    ["Headers", found.header_names.join(", ") || "None"],
  ])));
}
