// The frame around every page: navigation, search, the clock and the caller.

import { send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { isDark, showsUtc, toggleTheme, toggleZone, zone } from "../lib/preferences.js";
import { adminRefusal, refusalEverywhere } from "../lib/rights.js";
import { go, href } from "../lib/router.js";
import { endSession, me, now, token } from "../lib/session.js";
import { ask, button } from "./actions.js";
import { badge, name, stacked } from "./blocks.js";
import { icon } from "./icons.js";

/** @type {[string, [import("./icons.js").IconName, string][]][]} */
const SECTIONS = [
  ["Monitor", [["overview", "Overview"], ["timeline", "Timeline"], ["search", "Search"], ["cluster", "Cluster"]]],
  ["Events", [["topics", "Topics"], ["schedules", "Schedules"], ["publish", "Publish"]]],
  ["Delivery", [["groups", "Consumer groups"], ["endpoints", "Endpoints"], ["dead-letters", "Dead letters"]]],
];

/** @type {Record<Connection, [Tone, string]>} */
const CONNECTION = {
  live: ["good", "Live"],
  partial: ["bad", "Partial data"],
  slow: ["warn", "Waiting for the node"],
  stale: ["bad", "Not updating"],
};

/**
 * @param {string} section The name of the current page in the navigation.
 * @param {Connection} connection
 * @param {Child} content
 */
export function shell(section, connection, content) {
  return h("div.shell", {},
    h("button.skip", { onclick: () => document.querySelector("main")?.focus() }, "Skip to content"),
    h("aside.sidebar", {}, h("a.brand", { href: href("") }, logo()), navigation(section), me() && caller()),
    h("div.content", {},
      h("header.topbar", {},
        searchBox(),
        badge(...CONNECTION[connection]),
        me() && clock(),
        h("button.quiet", { "aria-label": isDark() ? "Light theme" : "Dark theme", onclick: toggleTheme },
          icon(isDark() ? "sun" : "moon"))),
      h("main", { tabindex: -1 }, content)));
}

export function logo() {
  return [h("img", { src: "console/icon.svg", alt: "", width: 28, height: 28 }), "Chronon"];
}

/** @param {string} section */
function navigation(section) {
  return h("nav", { "aria-label": "Main" }, SECTIONS.map(([title, pages]) => [
    h("span.section", {}, title),
    pages.map(([symbol, text]) => {
      const page = symbol === "overview" ? "" : symbol;
      if (page === "publish" && refusalEverywhere("publish")) return false;
      return h("a", { href: href(page), "aria-current": page === section && "page" }, icon(symbol), text);
    }),
  ]));
}

function searchBox() {
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    go(href("search", { id: String(new FormData(event.target).get("wanted")).trim() }));
    event.target.reset();
  };
  return h("form.search", { role: "search", onsubmit }, icon("search"), h("input", {
    name: "wanted", type: "search", required: true, autocomplete: "off", spellcheck: "false",
    placeholder: "Find an event by id", "aria-label": "Find an event by id",
  }));
}

function clock() {
  const title = `The cluster's time. Press to show all times in ${showsUtc() ? "your own zone" : "UTC"}.`;
  return h("div.actions", {},
    h("button.quiet.clock", { title, onclick: toggleZone },
      icon("clock"), h("time", {}, dateTime(now())), h("small", {}, zone())),
    me()?.dev && button("Advance clock", askToAdvance, { symbol: "forward", refusal: adminRefusal() }));
}

function askToAdvance() {
  ask({
    title: "Advance the clock",
    text: "Everything that falls due on the way happens in order, and webhooks are sent. The clock cannot go back.",
    input: { label: "Span", value: "1h", presets: ["1m", "10m", "1h", "1d", "7d", "30d"] },
    verb: "Advance",
    change: async (advance) => {
      const { time, ahead } = await send("POST", "v1/dev/clock", { advance });
      return `The time is ${dateTime(time)}, ${ahead} ahead of real time.`;
    },
  });
}

function caller() {
  const { identity, node, version, dev } = /** @type {Api.Me} */ (me());
  const logOut = () => {
    endSession();
    location.reload();
  };
  return h("footer", {},
    stacked(
      identity ? name(identity.name) : "Access control is off",
      `Node ${node} · ${version}${dev ? " · dev" : ""}`),
    token() !== null && button("Log out", logOut));
}
