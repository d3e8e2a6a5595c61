// Explains why a page's data is missing, old or partial.

import { Problem, messageOf } from "../lib/api.js";
import { missingPartitions } from "../lib/coverage.js";
import { h } from "../lib/dom.js";
import { count, span } from "../lib/format.js";
import { href } from "../lib/router.js";
import { refresh } from "../lib/signals.js";
import { button } from "./actions.js";
import { empty, link, notice } from "./blocks.js";

const NAMED_PARTITIONS_MAX = 8;

const TITLES = new Map([
  ["unreachable", "The node is unreachable"],
  ["unavailable", "The node cannot answer"],
  ["overloaded", "The node is overloaded"],
  ["over_quota", "Your quota is used up"],
  ["denied", "Not allowed"],
  ["not_found", "Not found"],
  ["api_disabled", "The HTTP API is off"],
  ["host_not_allowed", "This host name is not allowed"],
]);

/**
 * Takes the place of a page.
 * @param {unknown} error
 */
export function failure(error) {
  const { code, isTemporary } = error instanceof Problem ? error : { code: "", isTemporary: false };
  const text = messageOf(error) + (isTemporary ? " The console keeps trying." : "");
  const symbol = code === "denied" ? "lock" : code === "not_found" ? "search" : "alert";
  const title = TITLES.get(code) ?? "The page cannot be shown";
  return h("section.card", { role: "alert" }, empty(symbol, title, [text, clusterLink(code)]));
}

/**
 * Stands above a page that shows its last data.
 * @param {Problem} problem
 * @param {number} loadedAt
 */
export function staleNotice(problem, loadedAt) {
  const title = h("span", { role: "alert" }, `${TITLES.get(problem.code) ?? "The update failed"}.`);
  const text = `${messageOf(problem)} The data below is ${span(Date.now() - loadedAt)} old.`;
  return notice("bad", title, [text, clusterLink(problem.code)], button("Retry now", refresh));
}

/** Stands above a page whose data lacks partitions. */
export function partialNotice() {
  const partitions = missingPartitions();
  const unnamed = partitions.length - NAMED_PARTITIONS_MAX;
  const named = partitions.slice(0, NAMED_PARTITIONS_MAX).join(", ");
  const names = unnamed > 0 ? `${named} and ${count(unnamed)} more` : named;
  const cause = partitions.length === 1 ? `Partition ${names} is unavailable` : `Partitions ${names} are unavailable`;
  return notice("bad", h("span", { role: "alert" }, "This page is partial."),
    [`${cause}, so lists may lack rows and counts may be too low.`, clusterLink("unavailable")]);
}

/** @param {string} code */
function clusterLink(code) {
  return code === "unavailable" && [" ", link(href("cluster"), "See the cluster's state.")];
}
