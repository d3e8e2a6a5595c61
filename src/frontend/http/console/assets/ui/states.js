// The labels and colours of states. docs/concepts/event-states.md defines the states of events.

import { ENDPOINT_PREFIX } from "../lib/groups.js";
import { badge } from "./blocks.js";

/** @type {Record<string, [Tone, string] | undefined>} */
const STATES = {
  scheduled: ["info", "Scheduled"],
  ready: ["info", "Ready"],
  buffered: ["info", "Waiting"],
  open: ["info", "In flight"],
  resting: ["warn", "In backoff"],
  dead: ["bad", "Dead letter"],
  processed: ["good", "Processed"],
  skipped: ["plain", "Skipped"],
  filtered: ["plain", "Filtered"],
  discarded: ["bad", "Discarded"],
  dropped: ["bad", "Dropped"],
  expired: ["warn", "Expired"],
  cancelled: ["plain", "Cancelled"],
};

/**
 * @param {string} state
 * @returns {[Tone, string]}
 */
export function describeState(state) {
  return STATES[state] ?? ["plain", state];
}

/** @param {string} state */
export function isUnfinished(state) {
  return ["scheduled", "ready", "buffered", "open", "resting"].includes(state);
}

/** @param {string} state */
export function stateBadge(state) {
  return badge(...describeState(state));
}

/**
 * @param {string} outcome The outcome of an attempt.
 * @returns {Tone}
 */
export function outcomeTone(outcome) {
  return outcome === "succeeded" ? "good" : outcome === "failed" ? "bad" : "plain";
}

/** @param {boolean} isPaused */
export function pauseBadge(isPaused) {
  return isPaused ? badge("warn", "Paused") : badge("good", "Active");
}

/**
 * Returns true if the breaker of any node holds the endpoint back.
 * @param {Api.Endpoint} endpoint
 */
export function isFailing({ breaker }) {
  return breaker !== null && breaker.state !== "closed";
}

/**
 * @param {import("../lib/groups.js").GroupRow} group
 * @param {Api.Endpoint} [endpoint] The endpoint that consumes as this group.
 */
export function consumerBadge({ name, paused, isTopicPaused }, endpoint) {
  if (endpoint?.forbidden) return badge("bad", "Not allowed");
  if (paused) return pauseBadge(true);
  if (isTopicPaused) return badge("warn", "Topic paused");
  if (endpoint && isFailing(endpoint)) return badge("bad", "Failing");
  const isBreakerUnknown = name.startsWith(ENDPOINT_PREFIX) && !endpoint;
  return isBreakerUnknown ? badge("plain", "Not paused") : pauseBadge(false);
}

/** @param {Api.Endpoint} endpoint */
export function breakerBadge({ breaker, breaker_failures }) {
  if (breaker_failures === 0) return badge("plain", "Off");
  if (!breaker) return badge("plain", "No report");
  if (breaker.state === "closed") return badge("good", "Closed");
  return breaker.state === "open" ? badge("bad", "Open") : badge("warn", "Half open");
}
