// Tables, with filters and pages that are part of the address.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { hrefWith, parameter, setParameters } from "../lib/router.js";

export const PAGE_ROWS = 50;

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {"number" | "buttons" | "tight" | "select"} [kind]
 * @property {Child} [header] Content that replaces the title.
 */

/** The cursor of the page before each page that was offered. The node's cursors only go forward. */
const previousCursors = new Map();

/**
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => unknown[]} key Identifies a row, so that its buttons stay with it.
 * @param {Column<Row>[]} columns
 */
export function table(rows, key, columns) {
  const header = columns.map(({ title, kind, header: content }) =>
    h("th", { scope: "col", class: kind }, content ?? (kind === "buttons" ? h("span.unseen", {}, title) : title)));
  const body = rows.map((row) => h("tr", { "data-key": JSON.stringify(key(row)) },
    columns.map(({ title, kind, cell }) => h("td", { class: kind, "data-title": title }, h("div", {}, cell(row))))));
  return h("div.table", {}, h("table", {}, h("thead", {}, h("tr", {}, header)), h("tbody", {}, body)));
}

/**
 * Filters and pages a list that the node has sent whole.
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => string[]} key Identifies a row, and is the text that the filter searches.
 * @param {Column<Row>[]} columns
 */
export function pagedTable(rows, key, columns) {
  const { matching, from, to } = currentPage(rows, key);
  if (matching.length === 0) return h("p.blank", {}, "Nothing matches the filter.");
  return [
    table(matching.slice(from, to), key, columns),
    pager(
      `${count(from + 1)}–${count(to)} of ${count(matching.length)}`,
      from > 0 && ["Previous", hrefWith({ from: Math.max(0, from - PAGE_ROWS) || null })],
      to < matching.length && hrefWith({ from: to })),
  ];
}

/**
 * Returns the rows that match the filter, and the range of them that `pagedTable` shows.
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => string[]} key
 */
export function currentPage(rows, key) {
  const wanted = parameter("filter").trim().toLowerCase();
  const matching = rows.filter((row) => key(row).some((text) => text.toLowerCase().includes(wanted)));
  const lastFrom = Math.floor((matching.length - 1) / PAGE_ROWS) * PAGE_ROWS;
  const from = Math.max(0, Math.min(Math.floor(Number(parameter("from"))) || 0, lastFrom));
  const to = Math.min(from + PAGE_ROWS, matching.length);
  return { matching, from, to };
}

/** Returns the input for the filter of `pagedTable`. */
export function filterInput() {
  return h("input", {
    type: "search", placeholder: "Filter by name", "aria-label": "Filter by name", value: parameter("filter"),
    oninput: (event) => setParameters({ filter: event.target.value, from: null }),
  });
}

/**
 * Returns the links to the neighbours of a page that the node has cut.
 * @param {string} page The cursor with which the page was read.
 * @param {string | null} next
 * @param {string} [summary]
 */
export function cursorPager(page, next, summary = "") {
  if (next) previousCursors.set(next, page);
  const previous = previousCursors.get(page);
  return pager(
    summary,
    page !== "" && [previous === undefined ? "First" : "Previous", hrefWith({ page: previous })],
    next !== null && hrefWith({ page: next }));
}

/**
 * @param {string} summary
 * @param {[string, string] | false} back A label and an address.
 * @param {string | false} next
 */
function pager(summary, back, next) {
  return Boolean(back || next) && h("nav.pager", { "aria-label": "Pages" },
    h("span", {}, summary),
    back && h("a.button", { href: back[1] }, back[0]),
    next && h("a.button", { href: next }, "Next"));
}
