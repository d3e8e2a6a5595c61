// The cluster's health, counters and live charts, and the next events.

import { get, getAll, getPage } from "../lib/api.js";
import { leftOut } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { compact, count, plural, span } from "../lib/format.js";
import { refusal, refusalEverywhere } from "../lib/rights.js";
import { href } from "../lib/router.js";
import { nodeCountersRefusal, sample, sampledNodes, samples, samplingFailure } from "../lib/samples.js";
import { card, empty, heading, link, none, notice, refused, tiles } from "../ui/blocks.js";
import { DUE, ID, PAYLOAD, TOPIC, eventKey } from "../ui/columns.js";
import { examples } from "../ui/examples.js";
import { healthNotice } from "../ui/health.js";
import { lineChart } from "../ui/line-chart.js";
import { isFailing } from "../ui/states.js";
import { table } from "../ui/table.js";

const NEXT_EVENTS = 5;

/** @returns {Page} */
export function overview() {
  return {
    title: "Overview",
    async load(signal) {
      const [{ stats, metrics }, cluster, due, endpoints] = await Promise.all([
        sample(signal),
        refusal("read", "*") ? undefined : get("v1/cluster", signal),
        getPage("v1/due", "events", signal, { limit: NEXT_EVENTS, encoding: "text" }),
        refusalEverywhere("manage") ? [] : getAll("v1/endpoints", "endpoints", signal),
      ]);
      const isEmpty = stats.counters.published_total === 0 && leftOut(signal).length === 0;
      const isNew = isEmpty && !refusalEverywhere("publish");
      const isQuiet = stats.counters.published_total <= NEXT_EVENTS;
      return (connection) => [
        heading("Overview", `Events and deliveries in ${plural(stats.topics, "topic")}.`,
          !refusalEverywhere("publish") && h("a.button.primary", { href: href("publish") }, "Publish")),
        cluster && healthNotice(cluster, metrics, connection, link(href("cluster"), "Details")),
        breakerNotice(endpoints),
        isNew && h("section.card", {}, empty("publish", "Schedule your first webhook",
          "Run this command, then open the event to see it wait, arrive and succeed.", examples.webhook())),
        counters(stats.counters),
        isQuiet && !isNew && nextDue(due.rows),
        charts(),
        !isQuiet && nextDue(due.rows),
      ];
    },
  };
}

/** @param {Api.Endpoint[]} endpoints */
function breakerNotice(endpoints) {
  const tripped = endpoints.filter(isFailing);
  return tripped.length > 0 && notice("warn", "Webhooks are failing.",
    `The circuit breaker holds back ${plural(tripped.length, "endpoint")}.`,
    link(href("endpoints"), "Endpoints"));
}

/** @param {Api.Counters} totals */
function counters({ scheduled, lag, open, resting, dead, published_total }) {
  return tiles([
    { label: "Published", value: published_total, note: "In total", address: href("topics") },
    { label: "Scheduled", value: scheduled, note: "Not due yet", address: href("timeline") },
    { label: "Lag", value: lag, note: "Due and unsettled", address: href("groups") },
    { label: "In flight", value: open, note: "Held by consumers", address: href("groups") },
    { label: "In backoff", value: resting, note: "Awaiting a retry", tone: "warn", address: href("groups") },
    { label: "Dead letters", value: dead, note: "Given up", tone: "bad", address: href("dead-letters") },
  ]);
}

function charts() {
  const [history, failure] = [samples(), samplingFailure()];
  const reason = nodeCountersRefusal();
  /** @type {import("../ui/line-chart.js").Series} */
  const delivered = { measure: "delivered", label: `Delivered by ${sampledNodes()}`, color: "color-3" };
  return [
    h("div.charts", {},
      lineChart({
        title: "Rates", scope: "Events a second", samples: history, format: compact,
        series: [
          { measure: "published", label: "Published", color: "color-0" },
          { measure: "due", label: "Due", color: "color-1" },
          ...(reason ? [] : [delivered]),
        ],
      }),
      lineChart({
        title: "Lag", scope: "Deliveries, in all groups", samples: history, format: count,
        series: [
          { measure: "lag", label: "Unsettled", color: "color-0" },
          { measure: "retrying", label: "In backoff", color: "color-2" },
        ],
      }),
      !reason && lineChart({
        title: "Lateness", scope: `Due time to first delivery, on ${sampledNodes()}`, samples: history, format: span,
        series: [
          { measure: "p50", label: "Median", color: "color-0" },
          { measure: "p99", label: "99th percentile", color: "color-2" },
        ],
      }),
      !reason && lineChart({
        title: "Webhooks", scope: `Requests a second, from ${sampledNodes()}`, samples: history, format: compact,
        series: [
          { measure: "succeeded", label: "Succeeded", color: "good" },
          { measure: "failed", label: "Failed", color: "bad" },
        ],
      })),
    reason && h("small", {}, "Nodes count deliveries, lateness and webhooks over all topics. ", reason),
    failure && h("small", {}, `A sample is missing from ${span(Date.now() - failure.at)} ago. `,
      failure.message),
  ];
}

/** @param {Api.Event[]} events */
function nextDue(events) {
  const reason = refusalEverywhere("read");
  const content = reason ? refused(reason)
    : events.length > 0 ? table(events, eventKey, [DUE, ID, TOPIC, PAYLOAD])
    : none(h("p.blank", {}, "Nothing is scheduled."));
  return card("Next due", content, link(href("timeline"), "Timeline"));
}
