// Mirrors the rights of docs/operations/security.md, to explain a refusal before it happens.
// The node decides.

import { me } from "./session.js";

/**
 * Returns the reason why the caller may not do something, or undefined if it may.
 * @param {Api.Action} action
 * @param {string} topic A name, or `*` for all topics.
 * @param {string} [group] Without it, the right must cover the whole topic.
 */
export function refusal(action, topic, group) {
  const covers = (/** @type {Api.Right} */ right) =>
    matches(right.topics, topic) && matches(right.groups ?? "*", group ?? "*");
  const subject = topic === "*" ? "all topics" : group ? `the group ${group} of ${topic}` : `the topic ${topic}`;
  return unless((right) => grants(right, action) && covers(right), `the right “${action}” on ${subject}`);
}

/**
 * Like `refusal`, for an action on at least one whole topic.
 * @param {Api.Action} action
 */
export function refusalEverywhere(action) {
  return unless((right) => grants(right, action) && (right.groups ?? "*") === "*", `the right “${action}” on a topic`);
}

export function adminRefusal() {
  return unless(() => false, "the rights of an administrator");
}

/**
 * @param {(right: Api.Right) => boolean} suffices
 * @param {string} need
 */
function unless(suffices, need) {
  const identity = me()?.identity;
  if (!identity || identity.admin || identity.rights.some(suffices)) return undefined;
  return `This needs ${need}, which ${identity.name} does not have.`;
}

/**
 * @param {Api.Right} right
 * @param {Api.Action} action
 */
function grants(right, action) {
  return right.action === action || right.action === "manage";
}

/**
 * @param {string} pattern
 * @param {string} name
 */
function matches(pattern, name) {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}
