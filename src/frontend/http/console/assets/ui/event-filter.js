// The filter of a list of events. Its criteria are parameters of the address, under the names that the API has.

import { Problem, getPage, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { go, hrefWith, parameter } from "../lib/router.js";
import { redraw } from "../lib/signals.js";

const FIELDS = [
  { key: "key", label: "Key", placeholder: "" },
  { key: "flow", label: "Flow", placeholder: "" },
  { key: "meta", label: "Meta", placeholder: "name=value" },
  { key: "due_from", label: "Due from", placeholder: "2030-01-05 09:00" },
  { key: "due_before", label: "Due before", placeholder: "2030-01-06" },
];

/** The text in the form, which lasts through polls until the address changes. */
let draft = { address: "", values: criteria() };

export function hasFilter() {
  return Object.values(criteria()).some(Boolean);
}

/** Returns the criteria of the address. One that is not given is empty. */
export function criteria() {
  return Object.fromEntries(FIELDS.map(({ key }) => [key, parameter(key)]));
}

/**
 * Reads a page of the events that match. A criterion that the node refuses gives `problem`, so that the form stays.
 * @param {string} topic
 * @param {AbortSignal} signal
 * @param {Query & {limit: number, page: string}} query
 * @returns {Promise<{rows: any[], next: string | null, problem?: string}>}
 */
export async function searchEvents(topic, signal, query) {
  const filter = hasFilter() ? { ...criteria(), zone: zone() } : {};
  try {
    return await getPage(path`v1/topics/${topic}/events`, "events", signal, { ...query, ...filter, encoding: "text" });
  } catch (error) {
    if (!(hasFilter() && error instanceof Problem && error.code === "invalid")) throw error;
    return { rows: [], next: null, problem: error.message };
  }
}

/**
 * @param {string | undefined} problem
 * @param {Child} [aside]
 */
export function filterForm(problem, aside) {
  if (draft.address !== location.hash) draft = { address: location.hash, values: criteria() };
  const { values } = draft;
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    go(hrefWith({ ...values, page: null }));
  };
  const cleared = Object.fromEntries(FIELDS.map(({ key }) => [key, null]));
  return h("form.inline-form.filter", { onsubmit, "aria-label": "Filter events" },
    FIELDS.map(({ key, label, placeholder }) => h("label.field", {}, h("span", {}, label), h("input", {
      value: values[key], placeholder, spellcheck: "false",
      oninput: (event) => {
        values[key] = event.target.value;
        redraw();
      },
    }))),
    h("div.actions", {},
      h("button", {}, "Filter"),
      hasFilter() && h("a.button", { href: hrefWith({ ...cleared, page: null }) }, "Clear"),
      aside),
    problem && h("p.error", { role: "alert" }, sentence(problem)));
}
