// Reads consumer groups with all that can stop their deliveries: a paused topic, or a failing endpoint.

import { get, getAll, path } from "./api.js";
import { refusal } from "./rights.js";

/** @typedef {Api.Group & {isTopicPaused: boolean, endpoint?: Api.Endpoint}} GroupRow */

export const ENDPOINT_PREFIX = "endpoint:";

/**
 * @param {string} topic
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<GroupRow>}
 */
export async function loadGroup(topic, name, signal) {
  const [group, { settings }] = await Promise.all([
    get(path`v1/topics/${topic}/groups/${name}`, signal),
    get(path`v1/topics/${topic}`, signal),
  ]);
  return { ...group, isTopicPaused: settings.paused };
}

/**
 * Each group has its endpoint, if it has one that the caller may see.
 * @param {string} topic Empty for all topics.
 * @param {AbortSignal} signal
 * @returns {Promise<GroupRow[]>}
 */
export async function loadGroups(topic, signal) {
  const route = topic ? path`v1/topics/${topic}` : "v1";
  /** @type {[Api.Group[], Api.Topic[]]} */
  const [groups, topics] = await Promise.all([
    getAll(`${route}/groups`, "groups", signal),
    topic ? get(route, signal).then((found) => [found]) : getAll("v1/topics", "topics", signal),
  ]);
  const paused = new Set(topics.filter(({ settings }) => settings.paused).map(({ name }) => name));
  const hasEndpoint = groups.some((group) => group.name.startsWith(ENDPOINT_PREFIX) && !refusal("manage", group.topic));
  /** @type {Api.Endpoint[]} */
  const endpoints = hasEndpoint ? await getAll(`${route}/endpoints`, "endpoints", signal) : [];
  const byGroup = new Map(endpoints.map((endpoint) => [JSON.stringify([endpoint.topic, endpoint.group]), endpoint]));
  return groups.map((group) => ({
    ...group,
    isTopicPaused: paused.has(group.topic),
    endpoint: byGroup.get(JSON.stringify([group.topic, group.name])),
  }));
}
