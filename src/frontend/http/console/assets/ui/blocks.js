// The small parts from which pages are built.

import { isPartial } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { bounded, count, dateTime, relative } from "../lib/format.js";
import { href } from "../lib/router.js";
import { perform } from "./actions.js";
import { icon } from "./icons.js";

/**
 * @param {Child} title
 * @param {Child} subtitle
 * @param {Child} [actions]
 */
export function heading(title, subtitle, actions) {
  return h("header.heading", {},
    h("div", {}, h("h1", {}, title), h("p", {}, subtitle)),
    h("div.actions", {}, actions));
}

/**
 * @param {string} title
 * @param {Child} content
 * @param {Child} [aside]
 */
export function card(title, content, aside) {
  return h("section.card", { "aria-label": title },
    h("header", {}, h("h2", {}, title), h("div.actions", {}, aside)),
    content);
}

/**
 * Shows a user's text, which must not reorder the text around it. Quotes reveal blanks at its ends.
 * @param {string} text
 */
export function name(text) {
  return text === text.trim() ? h("bdi", {}, text) : h("q.exact", {}, h("bdi", {}, text));
}

/**
 * @param {string} address
 * @param {string} text
 */
export function link(address, text) {
  return h("a", { href: address }, name(text));
}

/** @param {string} topic */
export function topicLink(topic) {
  return link(href("topic", { topic }), topic);
}

/**
 * @param {Tone} tone
 * @param {string} text
 */
export function badge(tone, text) {
  return h(`span.badge.${tone}`, {}, text);
}

/**
 * Shows a main line above a fainter one.
 * @param {Child} main
 * @param {Child} detail
 */
export function stacked(main, detail) {
  return h("div.stacked", {}, h("div", {}, main), h("small", {}, detail));
}

/** @param {string | null} time */
export function moment(time) {
  return time ? stacked(relative(time), h("time", { datetime: time }, dateTime(time))) : "–";
}

/**
 * Shows a count, faintly if it is zero.
 * @param {number} value
 * @param {Tone} [tone] The tone of a count above zero.
 * @param {string} [address] The link of a count above zero.
 */
export function amount(value, tone, address) {
  if (value === 0) return h("span.faint", {}, bounded("0"));
  return h(`${address ? "a" : "span"}${tone ? `.toned.${tone}` : ""}`, { href: address }, bounded(count(value)));
}

/** @param {{label: string, value: number, note: string, tone?: Tone, address?: string}[]} items */
export function tiles(items) {
  return h("div.tiles", {}, items.map(({ label, value, note, tone, address }) =>
    h(address ? "a.tile" : "div.tile", { href: address },
      h("span", {}, label),
      h(tone && value > 0 ? `strong.toned.${tone}` : "strong", {}, bounded(count(value))),
      h("small", {}, note))));
}

/**
 * Lists the pairs that have a value.
 * @param {[Child, Child][]} pairs
 */
export function facts(pairs) {
  const given = pairs.filter(([, value]) => value !== null && value !== undefined && value !== false);
  return h("dl.facts", {}, given.map(([term, value]) => h("div", {}, h("dt", {}, term), h("dd", {}, value))));
}

/**
 * @param {Tone} tone
 * @param {Child} title
 * @param {Child} text
 * @param {Child} [aside]
 */
export function notice(tone, title, text, aside) {
  return h(`div.notice.${tone}`, {},
    icon(tone === "good" ? "check" : "alert"),
    h("p", {}, h("strong", {}, title), " ", text),
    aside);
}

/**
 * Takes the place of content that does not exist.
 * @param {import("./icons.js").IconName} symbol
 * @param {string} title
 * @param {Child} text
 * @param {string} [example] A command that would create the content.
 */
export function empty(symbol, title, text, example) {
  return h("div.empty", {},
    h("span.symbol", {}, icon(symbol)), h("h3", {}, title), h("p", {}, text), example && command(example));
}

/**
 * Shows the statement that a list is empty, unless partitions that are down may have rows.
 * @param {Child} statement
 */
export function none(statement) {
  if (!isPartial()) return statement;
  return empty("alert", "Unknown", "The partitions that answer have none, but those that are unavailable may.");
}

/** @param {string} reason */
export function refused(reason) {
  return empty("lock", "Not allowed", reason);
}

/** @param {string} text */
export function command(text) {
  return h("div.command", {}, h("pre", {}, text), copyButton(text));
}

/**
 * Returns nothing on plain HTTP outside localhost, where browsers have no clipboard API.
 * @param {string} text
 */
export function copyButton(text) {
  const copy = () => perform(() => navigator.clipboard.writeText(text).then(() => "Copied."));
  return isSecureContext && h("button.quiet", { type: "button", title: "Copy", onclick: copy }, icon("copy"));
}

/**
 * Shows links of which one is current.
 * @param {string} label
 * @param {{text: Child, address: string, isCurrent: boolean, onclick?: (event: Event) => void}[]} items
 */
export function tabs(label, items) {
  return h("nav.tabs", { "aria-label": label }, items.map(({ text, address, isCurrent, onclick }) =>
    h("a", { href: address, "aria-current": isCurrent && "true", onclick }, text)));
}
