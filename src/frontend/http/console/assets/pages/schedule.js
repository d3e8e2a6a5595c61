// One recurring schedule: its recent runs, its next times and its event.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { eventHref, go, href, parameter } from "../lib/router.js";
import { card, facts, heading, link, moment, name, none, topicLink } from "../ui/blocks.js";
import { webhookUrl } from "../ui/columns.js";
import { cancelButton } from "../ui/event-actions.js";
import { contentFacts } from "../ui/job-facts.js";
import { payloadCard } from "../ui/payload.js";
import { isUnfinished, stateBadge } from "../ui/states.js";
import { table } from "../ui/table.js";
import { rule, scheduleBadge, scheduleButtons } from "./schedules.js";

/** @returns {Page} */
export function schedule() {
  const [topic, scheduleName] = ["topic", "name"].map(parameter);
  const route = path`v1/topics/${topic}/schedules/${scheduleName}`;
  return {
    title: scheduleName,
    async load(signal) {
      /** @type {[Api.ScheduleDetail, {runs: Api.Run[]}]} */
      const [found, { runs }] = await Promise.all([
        get(route, signal, { encoding: "text" }),
        get(`${route}/runs`, signal),
      ]);
      const url = webhookUrl(found);
      return () => [
        heading([name(scheduleName), scheduleBadge(found)],
          url ? ["Recurring webhook to ", h("code", {}, name(url))] : ["Schedule in ", topicLink(topic)],
          scheduleButtons(found, () => go(href("schedules", { topic })))),
        h("div.split", {},
          h("div", {}, card("Recent runs", runsTable(topic, runs))),
          h("div", {}, details(found), payloadCard(found))),
      ];
    },
  };
}

/**
 * @param {string} topic
 * @param {Api.Run[]} runs
 */
function runsTable(topic, runs) {
  if (runs.length === 0) return none(h("p.blank", {}, "No run is known."));
  return table(runs, ({ id }) => [id], [
    { title: "Run", cell: ({ id }) => link(eventHref({ topic, id }), id) },
    { title: "Time", kind: "tight", cell: ({ at }) => moment(at) },
    { title: "State", cell: ({ status }) => stateBadge(status) },
    {
      title: "Actions", kind: "buttons",
      cell: ({ id, status }) => isUnfinished(status) && cancelButton("Cancel", { topic, id }),
    },
  ]);
}

/** @param {Api.ScheduleDetail} found */
function details(found) {
  return card("Details", facts([
    ["Topic", topicLink(found.topic)],
    ["Repeats", rule(found)],
    ["Next", found.next.length > 0 && found.next.slice(0, 3).map((at) => h("div", {}, dateTime(at)))],
    ["Overlap", found.overlap === "skip" ? "A run is skipped while the last is unfinished" : "Runs may overlap"],
    ...contentFacts(found),
  ]));
}
