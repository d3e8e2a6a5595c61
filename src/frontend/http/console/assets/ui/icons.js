// Line icons on a grid of 24.

import { svg } from "../lib/dom.js";

const CIRCLE = "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0";
const PATHS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  timeline: "M4 4v16M8 7h6M11 12h9M8 17h8",
  search: "M4 11a7 7 0 1 0 14 0a7 7 0 1 0-14 0M16 16l5 5",
  topics: "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5",
  groups: "M5 8a4 4 0 1 0 8 0a4 4 0 1 0-8 0M2 21a7 6 0 0 1 14 0M17 4.5a4 4 0 0 1 0 7M19 16a6 6 0 0 1 3 5",
  schedules: "M4 6h16v15H4zM4 11h16M8 3v5M16 3v5",
  endpoints: `${CIRCLE}M3 12h18M12 3c-5 5-5 13 0 18c5-5 5-13 0-18`,
  "dead-letters": "M3 13l3-8h12l3 8v7H3zM3 13h5l1 3h6l1-3h5",
  publish: "M21 3L3 10l7 4 4 7zM21 3L10 14",
  cluster: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  clock: `${CIRCLE}M12 7v5l3 2`,
  forward: "M4 6l8 6-8 6zM13 6l8 6-8 6z",
  check: "M5 12.5l4.5 4.5L19 7.5",
  cross: "M7 7l10 10M17 7L7 17",
  alert: "M12 3.5L22 20H2zM12 10v4M12 17h.01",
  lock: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  retry: "M4 4v5h5M4.5 9A8 8 0 1 1 4 13",
  sun: "M8 12a4 4 0 1 0 8 0a4 4 0 1 0-8 0M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1 1M18 18l1 1M5 19l1-1M18 6l1-1",
  moon: "M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
}
