// The filter of a list of events. Its criteria are parameters of the address, under the names that the API has.
// Times are instants there, so that a shared address means the same in every zone.

import { Problem, getPage, messageOf, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { go, hrefWith, parameter } from "../lib/router.js";
import { redraw } from "../lib/signals.js";
import { resolveTime } from "../lib/times.js";
import { facts, name } from "./blocks.js";

/** @typedef {{key: string, label: string, placeholder: string, isTime?: boolean}} Field */

/** @type {Field[]} */
const FIELDS = [
  { key: "key", label: "Key", placeholder: "" },
  { key: "flow", label: "Flow", placeholder: "" },
  { key: "meta", label: "Meta", placeholder: "name=value" },
  { key: "due_from", label: "Due from", placeholder: "2030-01-05 09:00", isTime: true },
  { key: "due_before", label: "Due before", placeholder: "2030-01-06", isTime: true },
];
const INSTANT = /T.*(Z|[+-]\d\d:\d\d)$/;

/**
 * The fields that were edited since the address last changed.
 * @type {{address: string, texts: Map<string, string>, problem?: string}}
 */
let edits = { address: "", texts: new Map() };

/** Returns true if the address has a criterion. */
export function hasFilter() {
  return Object.values(criteria()).some(Boolean);
}

/** Returns true if the form has a criterion, which may not be applied yet. */
export function showsFilter() {
  return FIELDS.some((field) => (currentEdits().texts.get(field.key)?.trim() ?? parameter(field.key)) !== "");
}

/** Returns the criteria of the address. One that is not given is empty. */
export function criteria() {
  return Object.fromEntries(FIELDS.map(({ key }) => [key, parameter(key)]));
}

/**
 * Returns the viewer's zone if a time needs one, as in an address that was written by hand.
 * @param {Record<string, string>} filter
 */
export function zoneOf(filter) {
  return FIELDS.some(({ key, isTime }) => isTime && filter[key] && !INSTANT.test(filter[key])) ? zone() : undefined;
}

/** Lists the criteria of the address, for a dialog that acts on them. */
export function criteriaFacts() {
  return facts(FIELDS.map((field) => {
    const text = appliedText(field);
    return [field.label, text !== "" && [name(text), field.isTime && ` ${zone()}`]];
  }));
}

/**
 * Moves the form's criteria into the address. Every control that depends on the filter calls this first, so that
 * it acts on what the form shows. Returns false if a criterion is refused, which the form then explains.
 * @param {Query} [changes] Other parameters to change with them.
 */
export async function applyFilter(changes = {}) {
  const applied = currentEdits();
  if (applied.texts.size === 0 && Object.keys(changes).length === 0) return true;
  /** @type {Query} */
  const values = {};
  for (const field of FIELDS) {
    const text = applied.texts.get(field.key);
    try {
      if (text !== undefined) values[field.key] = await valueOf(field, text.trim());
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      applied.problem = `${field.label}: ${error.message.replace(/^`at`: /, "")}`;
      redraw();
      return false;
    }
  }
  if (applied.address !== location.hash) return false;
  edits = { address: "", texts: new Map() };
  go(hrefWith({ ...values, ...changes, page: null }));
  redraw();
  return true;
}

/**
 * Returns the attributes of a link that changes parameters, and takes along what was typed into the form.
 * @param {Query} changes
 */
export function linkKeepingFilter(changes) {
  const onclick = (/** @type {Event} */ event) => {
    if (currentEdits().texts.size === 0) return;
    event.preventDefault();
    applyFilter(changes);
  };
  return { address: hrefWith({ ...changes, page: null }), onclick };
}

/**
 * Reads a page of the events that match. A criterion that the node refuses gives `problem`, so that the form stays.
 * @param {string} topic
 * @param {AbortSignal} signal
 * @param {Query & {limit: number, page: string}} query
 * @param {Record<string, string>} [filter]
 * @returns {Promise<{rows: any[], next: string | null, problem?: string}>}
 */
export async function searchEvents(topic, signal, query, filter = criteria()) {
  const isFiltered = Object.values(filter).some(Boolean);
  const parameters = { ...query, ...filter, zone: zoneOf(filter), encoding: "text" };
  try {
    return await getPage(path`v1/topics/${topic}/events`, "events", signal, parameters);
  } catch (error) {
    if (!(isFiltered && error instanceof Problem && error.code === "invalid")) throw error;
    return { rows: [], next: null, problem: messageOf(error) };
  }
}

/**
 * @param {string | undefined} searchProblem
 * @param {Child} [aside]
 */
export function filterForm(searchProblem, aside) {
  const { texts, problem = searchProblem } = currentEdits();
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    applyFilter();
  };
  const cleared = Object.fromEntries(FIELDS.map(({ key }) => [key, null]));
  return h("form.inline-form.filter", { onsubmit, "aria-label": "Filter events" },
    FIELDS.map((field) => h("label.field", {}, h("span", {}, field.label), h("input", {
      value: texts.get(field.key) ?? appliedText(field), placeholder: field.placeholder, spellcheck: "false",
      oninput: (event) => {
        currentEdits().texts.set(field.key, event.target.value);
        redraw();
      },
    }))),
    h("div.actions", {},
      h("button", {}, "Filter"),
      hasFilter() && h("a.button", { href: hrefWith({ ...cleared, page: null }) }, "Clear"),
      aside),
    problem && h("p.error", { role: "alert" }, problem));
}

function currentEdits() {
  if (edits.address !== location.hash) edits = { address: location.hash, texts: new Map() };
  return edits;
}

/**
 * @param {Field} field
 * @param {string} text
 */
async function valueOf({ key, isTime }, text) {
  if (key === "meta") return text.replace(/\s*=\s*/, "=");
  return isTime && text !== "" ? (await resolveTime(text, zone())).at : text;
}

/** @param {Field} field */
function appliedText({ key, isTime }) {
  const value = parameter(key);
  const ms = isTime && INSTANT.test(value) ? Date.parse(value) : NaN;
  return Number.isNaN(ms) ? value : dateTime(ms, ms % 1000 !== 0);
}
