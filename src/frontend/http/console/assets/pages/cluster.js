// The nodes, the consensus groups and their placement.

import { Problem, get } from "../lib/api.js";
import { hasQuorum, loadCluster, nodesOf } from "../lib/cluster.js";
import { h } from "../lib/dom.js";
import { count, plural, sentence, viewNumber } from "../lib/format.js";
import { getMetrics } from "../lib/metrics.js";
import { refusal } from "../lib/rights.js";
import { badge, card, facts, heading, notice, refused } from "../ui/blocks.js";
import { healthNotice } from "../ui/health.js";
import { placementCards } from "../ui/placement.js";
import { pagedTable } from "../ui/table.js";

/** @returns {Page} */
export function cluster() {
  const title = () => heading("Cluster", "Every consensus group has one primary, and needs a majority of its voters.");
  return {
    title: "Cluster",
    worksWithoutQuorum: true,
    mustBeCurrent: true,
    async load(signal) {
      const reason = refusal("read", "*");
      if (reason) return () => [title(), h("section.card", {}, refused(reason))];
      /** @type {[Api.Cluster, import("../lib/metrics.js").Metrics]} */
      const [status, metrics] = await Promise.all([loadCluster(signal), getMetrics(signal)]);
      const nodes = await loadNodes(status, signal);
      return (connection) => [
        title(),
        healthNotice(status, metrics, connection),
        nodes(),
        card("Consensus groups", pagedTable(status.groups, ({ group }) => [String(group)], [
          { title: "Group", cell: ({ group }) => h("strong", {}, group) },
          { title: "Kind", cell: ({ kind }) => kind },
          { title: "Status", cell: (group) => groupBadge(status, group) },
          { title: "Protocol", cell: ({ protocol }) => (protocol === "raft" ? "Raft" : protocol.toUpperCase()) },
          { title: "Members", cell: (group) => h("div.actions", {}, members(status, group)) },
          { title: "View", kind: "number", cell: ({ view }) => viewNumber(view) },
          { title: "Commit", kind: "number", cell: ({ commit }) => commit ?? "–" },
        ])),
      ];
    },
  };
}

/**
 * Shows the nodes with their placement if that is on, and if the catalog can answer.
 * @param {Api.Cluster} status
 * @param {AbortSignal} signal
 * @returns {Promise<View>}
 */
async function loadNodes(status, signal) {
  const cards = () => h("div.nodes", {}, nodesOf(status).map((node) => nodeCard(status, node)));
  if (!status.groups.some((group) => group.kind === "catalog" && hasQuorum(status, group))) return cards;
  try {
    /** @type {Api.Placement} */
    const placement = await get("v1/placement", signal);
    const { settings } = placement;
    return settings ? () => placementCards(placement, settings) : cards;
  } catch (error) {
    if (!(error instanceof Problem && error.isTemporary)) throw error;
    return () => [notice("warn", "The placement is unknown.", sentence(error.message)), cards()];
  }
}

/**
 * @param {Api.Cluster} status
 * @param {string} node
 */
function nodeCard({ groups, silent_nodes, node: answering }, node) {
  const seats = groups.flatMap((group) => group.members.filter((member) => member.node === node));
  const lags = seats.flatMap(({ lag }) => lag ?? []);
  const isSilent = silent_nodes.includes(node);
  const led = groups.filter(({ primary }) => primary === node);
  return card(`Node ${node}`, facts([
    ["Primary of", isSilent ? "Unknown" : plural(led.length, "consensus group")],
    ["Voter in", plural(seats.filter(({ votes }) => votes).length, "consensus group")],
    ["Largest lag", lags.length > 0 && !isSilent ? plural(Math.max(...lags), "operation") : "Unknown"],
  ]), [node === answering && h("small", {}, "This node"), isSilent ? badge("bad", "Silent") : badge("good", "Up")]);
}

/**
 * @param {Api.Cluster} status
 * @param {Api.ConsensusGroup} group
 */
function groupBadge(status, group) {
  if (group.halted) return badge("bad", "Halted");
  if (!hasQuorum(status, group)) return badge("bad", "No quorum");
  return group.primary ? badge("good", "Running") : badge("bad", "No primary");
}

/**
 * @param {Api.Cluster} status
 * @param {Api.ConsensusGroup} group
 */
function members({ silent_nodes }, { members: all, primary }) {
  return all.map(({ node, votes, lag }) => {
    if (silent_nodes.includes(node)) return badge("bad", `Node ${node} · silent`);
    const role = node === primary ? "primary" : votes ? "voter" : "learner";
    return badge(node === primary ? "info" : "plain", `Node ${node} · ${role}${lag ? `, ${count(lag)} behind` : ""}`);
  });
}
