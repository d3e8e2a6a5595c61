// The placement of consensus groups: the nodes with their zones and replicas, and the moves.

import { h } from "../lib/dom.js";
import { count, plural, sentence } from "../lib/format.js";
import { amount, badge, card, notice, stacked } from "./blocks.js";
import { PAGE_ROWS, table } from "./table.js";

/** @type {Record<string, [Tone, string] | undefined>} */
const BADGES = {
  active: ["good", "Active"],
  draining: ["warn", "Draining"],
  drained: ["plain", "Drained"],
  dead: ["bad", "Dead"],
  leaving: ["warn", "Leaving"],
  planned: ["plain", "Planned"],
  starting: ["info", "Starting"],
  copying: ["info", "Copying"],
  finishing: ["info", "Finishing"],
};

/** @type {Record<string, string | undefined>} */
const REASONS = {
  repair: "Replace a lost replica",
  drain: "Drain the node",
  surplus: "Remove a surplus replica",
  zones: "Spread over zones",
  load: "Balance the load",
};

/**
 * @param {Api.Placement} placement
 * @param {Api.PlacementSettings} settings
 */
export function placementCards({ settled, nodes, moves, warnings }, { replicas, replace_after }) {
  return [
    warnings.length > 0 && notice("warn", "Placement needs attention.", warnings.map(sentence).join(" ")),
    card("Placement", table(nodes, ({ node }) => [node], [
      { title: "Node", cell: ({ node, address }) => stacked(h("strong", {}, `Node ${node}`), address) },
      { title: "Zone", cell: ({ zone }) => zone ?? "–" },
      { title: "State", cell: nodeBadges },
      { title: "Replicas", kind: "number", cell: (node) => amount(node.replicas) },
      { title: "Primary of", kind: "number", cell: ({ leads }) => amount(leads) },
      { title: "Partitions", kind: "number", cell: ({ partitions }) => amount(partitions) },
    ]), [
      h("small", {}, `${plural(replicas, "replica")} of each consensus group. `
        + `A silent node is replaced after ${replace_after}.`),
      settled ? badge("good", "Settled") : badge("info", "Rebalancing"),
    ]),
    moves.length > 0 && movesCard(moves),
  ];
}

/** @param {Api.ReplicaMove[]} moves */
function movesCard(moves) {
  const planned = moves.filter(({ stage }) => stage === "planned").length;
  const shown = moves.length > PAGE_ROWS ? `; the first ${PAGE_ROWS} are shown` : "";
  return card("Moves", table(moves.slice(0, PAGE_ROWS), ({ group, from, to }) => [group, from, to], [
    { title: "Consensus group", cell: ({ group }) => h("strong", {}, group) },
    { title: "From", cell: ({ from }) => (from ? `Node ${from}` : "–") },
    { title: "To", cell: ({ to }) => (to ? `Node ${to}` : "–") },
    { title: "Purpose", cell: ({ reason }) => REASONS[reason] ?? reason },
    { title: "Stage", cell: ({ stage }) => wordBadge(stage) },
    { title: "Entries left", kind: "number", cell: ({ lag }) => (lag === null ? "–" : count(lag)) },
  ]), h("small", {}, `${count(moves.length - planned)} in progress, ${count(planned)} planned${shown}`));
}

/** @param {Api.PlacedNode} node */
function nodeBadges({ state, alive }) {
  return h("div.actions", {}, wordBadge(state), !alive && state !== "dead" && badge("bad", "Silent"));
}

/** @param {string} word */
function wordBadge(word) {
  const [tone, text] = BADGES[word] ?? ["plain", word];
  return badge(tone, text);
}
