// The options of an event and the limits of a consumer group, as lists of facts.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { card, facts, name, topicLink } from "./blocks.js";

const STEPS = { part: "A part of the fan-out of its key", final: "It waits for the earlier steps of its key" };

/**
 * Describes an event, or that of a schedule, apart from its payload.
 * @param {Api.Content} content
 * @returns {[Child, Child][]}
 */
export function contentFacts(content) {
  const { key, flow, priority, max_attempts, backoff, max_backoff, backoff_jitter, timeout, max_wait, ttl } = content;
  /** @type {[Child, Child][]} */
  const meta = Object.entries(content.meta ?? {}).map(([term, value]) => [h("code", {}, name(term)), name(value)]);
  return [
    ["Ordering key", key && name(key)],
    ["Flow", flow && name(flow)],
    ["Priority", priority && `${priority} (1 is the most urgent)`],
    ["Attempts", max_attempts !== undefined && attemptsText(max_attempts)],
    ["First backoff", backoff],
    ["Longest backoff", max_backoff],
    ["Backoff jitter", backoff_jitter !== undefined && `${backoff_jitter}%`],
    ["Timeout", timeout],
    ["Longest wait", max_wait],
    ["Step", content.step && STEPS[content.step]],
    ["Time to live", ttl],
    ...meta,
  ];
}

/** @param {number} max 0 means no limit. */
export function attemptsText(max) {
  return max > 0 ? `Up to ${count(max)}` : "No limit";
}

/** @param {Api.Limits} limits */
export function limitsCard(limits) {
  if (Object.values(limits).every((limit) => limit === null)) return card("Limits", h("p.blank", {}, "None is set."));
  const { concurrency, rate, flow_concurrency, flow_rate, timeout, backoff_jitter, max_lost_leases } = limits;
  return card("Limits", h("div.wide-facts", {}, facts([
    ["Concurrency", concurrency && count(concurrency)],
    ["Rate", rateText(rate)],
    ["Flow concurrency", flow_concurrency && count(flow_concurrency)],
    ["Flow rate", rateText(flow_rate)],
    ["Timeout", timeout],
    ["Backoff jitter", backoff_jitter !== null && `${backoff_jitter}%`],
    ["Lost leases", max_lost_leases !== null && `Up to ${count(max_lost_leases)}`],
    ["Failure topic", limits.failure_topic && topicLink(limits.failure_topic)],
    ...ownLimitFacts("Task ", limits.tasks),
    ...ownLimitFacts("Flow ", limits.flows),
  ])));
}

/**
 * @param {string} kind
 * @param {Record<string, Api.OwnLimits>} [limits]
 * @returns {[Child, Child][]}
 */
function ownLimitFacts(kind, limits = {}) {
  return Object.entries(limits).map(([owner, { concurrency, rate }]) => [
    [kind, name(owner)],
    [concurrency && `${count(concurrency)} at once`, rateText(rate)].filter(Boolean).join(", "),
  ]);
}

/** @param {string | null} text */
function rateText(text) {
  return text?.replace("/", " in ");
}
