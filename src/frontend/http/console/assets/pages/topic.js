// One topic: its counters, consumer groups, events and settings.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, plural } from "../lib/format.js";
import { loadGroups } from "../lib/groups.js";
import { refusal } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { button } from "../ui/actions.js";
import { card, empty, facts, heading, name, none, tiles } from "../ui/blocks.js";
import { GROUP_COLUMNS, TOPIC, groupKey } from "../ui/columns.js";
import { GROUP_STATES, TOPIC_STATES, groupChoice, groupCounts, loadEventList } from "../ui/event-list.js";
import { examples } from "../ui/examples.js";
import { pauseButtons } from "../ui/pause.js";
import { pauseBadge } from "../ui/states.js";
import { pagedTable } from "../ui/table.js";

/** @returns {Page} */
export function topic() {
  const [topicName, group] = ["topic", "group"].map(parameter);
  const route = path`v1/topics/${topicName}`;
  return {
    title: topicName,
    async load(signal) {
      const [{ counters, settings }, groups, events] = await Promise.all([
        /** @type {Promise<Api.Topic>} */ (get(route, signal)),
        loadGroups(topicName, signal),
        loadEventList(topicName, group, group ? GROUP_STATES : TOPIC_STATES, signal),
      ]);
      const counts = group
        ? groupCounts(groups.find((each) => each.name === group))
        : { scheduled: counters.scheduled };
      return () => [
        heading([name(topicName), pauseBadge(settings.paused)], plural(settings.partitions, "partition"), [
          h("a.button", { href: href("schedules", { topic: topicName }) }, "Schedules"),
          pauseButtons({
            route, name: topicName, noun: "topic", isPaused: settings.paused, refusal: refusal("manage", topicName),
          }),
          button("Publish", () => go(href("publish", { topic: topicName })),
            { kind: "primary", refusal: refusal("publish", topicName) }),
        ]),
        tiles([
          { label: "Published", value: counters.published_total, note: "In total" },
          { label: "Scheduled", value: counters.scheduled, note: "Not due yet" },
          { label: "Lag", value: counters.lag, note: "Due and unsettled" },
          { label: "Retained", value: counters.retained, note: bytes(counters.retained_bytes) },
          { label: "Dead letters", value: counters.dead, note: "Given up", tone: "bad" },
        ]),
        card("Consumer groups", groups.length > 0
          ? pagedTable(groups, groupKey, GROUP_COLUMNS.filter((column) => column !== TOPIC))
          : none(empty("groups", "No consumer groups", "The first claim creates a group.", examples.claim(topicName)))),
        card("Events", events(counts, groups), groupChoice(groups)),
        card("Settings", h("div.wide-facts", {}, facts([
          ["Deduplication", settings.dedup_window],
          ["Largest payload", bytes(settings.max_payload_bytes)],
          ["Most pending", count(settings.max_pending)],
          ["Most retained", settings.log ? "No limit: the topic is a log" : count(settings.max_retained)],
          ["Retention age", settings.retain_age ?? "No limit"],
          ["Retention size", settings.retain_bytes === null ? "No limit" : bytes(settings.retain_bytes)],
        ]))),
      ];
    },
  };
}
