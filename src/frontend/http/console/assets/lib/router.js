// The address of a page: `#/NAME?PARAMETERS`. Names and ids are parameters, so any text is safe.

import { redraw } from "./signals.js";

/**
 * Encodes the parameters that have a value, with a leading `?`.
 * @param {Query} query
 */
export function queryString(query) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== "");
  const pairs = given.map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(String(value))}`);
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/**
 * @param {string} page
 * @param {Query} [query]
 */
export function href(page, query = {}) {
  return `#/${page}${queryString(query)}`;
}

/**
 * The position tells events of one id apart.
 * @param {Api.EventName & Partial<Api.Event>} event
 */
export function eventHref(event) {
  const { partition, offset } = event;
  return href("event", { ...nameOf(event), position: offset && `${partition}:${offset}` });
}

/**
 * @param {Api.EventName & Partial<Api.Event>} event
 * @returns {{topic: string, id: string, partition_key?: string}}
 */
export function nameOf({ topic, id, partition_key, meta }) {
  return { topic, id, partition_key: partition_key ?? meta?.partition_key };
}

export function pageName() {
  return location.hash.replace(/^#\/?/, "").split("?")[0];
}

/** @param {string} name */
export function parameter(name) {
  return parameters().get(name) ?? "";
}

/**
 * Returns the current address with some parameters changed.
 * @param {Query} changes
 */
export function hrefWith(changes) {
  return href(pageName(), { ...Object.fromEntries(parameters()), ...changes });
}

/**
 * Changes parameters without a request or an entry in the history.
 * @param {Query} changes
 */
export function setParameters(changes) {
  history.replaceState(null, "", hrefWith(changes));
  redraw();
}

/** @param {string} address */
export function go(address) {
  location.hash = address;
}

function parameters() {
  return new URLSearchParams(location.hash.replace(/^[^?]*/, ""));
}
