// The life of an event: its three stages at a glance, and every step in order.

import { h } from "../lib/dom.js";
import { dateTime, failureReason, plural, relative, span } from "../lib/format.js";
import { badge, name } from "./blocks.js";
import { groupLink } from "./columns.js";
import { icon } from "./icons.js";
import { describeState, outcomeTone } from "./states.js";

/**
 * @typedef {import("./icons.js").IconName} IconName
 * @typedef {{tone: Tone, symbol: IconName, title: Child, text: Child, time: string | null, isAhead?: boolean}} Step
 */

/** @param {Api.Fate} fate */
export function stages(fate) {
  const isWaiting = fate.state === "scheduled";
  const cancelled = fate.cancelled ? relative(fate.cancelled) : "Before it had finished";
  /** @type {Step[]} */
  const steps = [
    { tone: "good", symbol: "check", title: "Accepted", time: fate.accepted, text: relative(fate.accepted) },
    fate.state === "cancelled"
      ? { tone: "plain", symbol: "cross", title: "Cancelled", time: null, text: cancelled }
      : {
        tone: isWaiting ? "info" : "good", symbol: isWaiting ? "clock" : "check", time: fate.due,
        title: isWaiting ? "Waiting" : "Due", text: fate.due && `${isWaiting ? "Due " : ""}${relative(fate.due)}`,
      },
    deliveryStage(fate),
  ];
  return h("ol.card.stages", { "aria-label": "Progress" }, steps.map(({ tone, symbol, title, text, isAhead }) =>
    h(`li.${tone}${isAhead ? ".ahead" : ""}`, {},
      h("span.marker", {}, icon(symbol)), h("div", {}, h("strong", {}, title), h("small", {}, text)))));
}

/**
 * @param {Api.Fate} fate
 * @returns {Step}
 */
function deliveryStage({ state, deliveries, attempts, due }) {
  if (state === "scheduled" || state === "cancelled") {
    const text = state === "scheduled" ? "Not started"
      : attempts.length > 0 ? `Stopped after attempt ${Math.max(...attempts.map(({ number }) => number))}`
      : "No further attempt follows";
    return { tone: "plain", symbol: "publish", title: "Delivery", text, time: null, isAhead: true };
  }
  const success = attempts.findLast(({ outcome }) => outcome === "succeeded");
  if (state === "processed") {
    const text = success && due && `${span(Math.max(0, Date.parse(success.at) - Date.parse(due)))} after its due time`;
    return { tone: "good", symbol: "check", title: "Succeeded", text, time: null };
  }
  const current = ["resting", "open", "buffered"].find((word) => deliveries.some((each) => each.state === word));
  const [tone, title] = describeState(current ?? state);
  const failures = attempts.filter(({ outcome }) => outcome === "failed").map(({ number }) => number);
  const settled = deliveries.filter((each) => each.state === "processed").length;
  const text = failures.length > 0 ? `Attempt ${failures.at(-1)} failed`
    : deliveries.length > 0 ? `Processed by ${settled} of ${plural(deliveries.length, "group")}`
    : state === "ready" ? "The topic has no consumer group" : null;
  const symbol = current === "resting" ? "retry" : tone === "info" ? "publish" : "cross";
  return { tone: tone === "info" && failures.length > 0 ? "warn" : tone, symbol, title, text, time: null };
}

/** @param {Api.Fate} fate */
export function history(fate) {
  const { topic, state, accepted, due } = fate;
  /** @type {Step[]} */
  const steps = [{ tone: "plain", symbol: "check", title: "Accepted", time: accepted, text: null }];
  const wait = due && Date.parse(due) > Date.parse(accepted) && span(Date.parse(due) - Date.parse(accepted));
  if (state === "scheduled") {
    steps.push({ tone: "info", symbol: "clock", title: "Falls due", time: due, text: null, isAhead: true });
  } else if (state !== "cancelled" || hasFallenDue(fate)) {
    steps.push({ tone: "info", symbol: "clock", title: "Fell due", time: due, text: wait && `It waited ${wait}.` });
  }
  steps.push(...deliverySteps(fate));
  if (state === "cancelled") {
    const text = !fate.cancelled ? "The node no longer knows the time of the cancel, or any attempts before it."
      : due && !hasFallenDue(fate) && `It would have fallen due at ${dateTime(due)}.`;
    steps.push({ tone: "plain", symbol: "cross", title: "Cancelled", time: fate.cancelled ?? null, text });
  }
  for (const { group, time } of fate.deliveries.filter((each) => each.state === "open")) {
    const worker = fate.workers?.find((each) => each.group === group)?.worker;
    const lease = time && ` · its lease ends ${relative(time)}`;
    const text = [groupLink(topic, group), worker && [" · on ", name(worker)], lease];
    steps.push({ tone: "info", symbol: "publish", title: "In flight", time: null, text });
  }
  for (const delivery of fate.deliveries.filter((each) => each.state === "resting")) {
    const text = [groupLink(topic, delivery.group), delivery.time && `, ${relative(delivery.time)}`];
    steps.push({ tone: "warn", symbol: "retry", title: "Next attempt", time: delivery.time, text, isAhead: true });
  }
  return h("ol.history", {}, steps.map(({ tone, symbol, title, text, time, isAhead }) =>
    h(`li.${tone}${isAhead ? ".ahead" : ""}`, {},
      h("span.marker", {}, icon(symbol)),
      h("strong", {}, title),
      time && h("time", { datetime: time }, dateTime(time, true)),
      Boolean(text) && h("div.detail", {}, text))));
}

/** @param {Api.Fate} fate That of a cancelled event. */
function hasFallenDue({ due, cancelled }) {
  return Boolean(due && cancelled && Date.parse(due) <= Date.parse(cancelled));
}

/**
 * Returns the attempts and the redrives, in order.
 * @param {Api.Fate} fate
 * @returns {Step[]}
 */
function deliverySteps({ topic, attempts, redrives = [] }) {
  /** @type {Step[]} */
  const steps = attempts.map((attempt) => attemptStep(topic, attempt));
  for (const { group, at } of redrives) {
    const text = [groupLink(topic, group), " · its attempts count from 1 again"];
    steps.push({ tone: "info", symbol: "retry", title: "Redriven", text, time: at });
  }
  return steps.sort((one, other) => Date.parse(String(one.time)) - Date.parse(String(other.time)));
}

/**
 * @param {string} topic
 * @param {Api.Attempt} attempt
 * @returns {Step}
 */
function attemptStep(topic, { group, number, at, outcome, status, reason, reason_cut, worker, duration_ms, stack }) {
  const tone = outcomeTone(outcome);
  return {
    tone,
    symbol: tone === "good" ? "check" : tone === "bad" ? "cross" : "retry",
    title: [`Attempt ${number} ${outcome} `, status !== null && badge(tone, `HTTP ${status}`)],
    text: [
      groupLink(topic, group),
      worker && [" · on ", name(worker)],
      duration_ms !== undefined && ` · took ${span(duration_ms)}`,
      reason && h("pre.reason", {}, name(failureReason(reason)), reason_cut && " … (cut)"),
      stack && h("pre.reason.stack", { tabindex: 0, "aria-label": "Stack trace" }, stack),
    ],
    time: at,
  };
}
