// Reads the state of the cluster, also from a node that has lost its quorum.

import { Problem, endsWithin, get } from "./api.js";

const CLUSTER_PATIENCE_MS = 1_000;

/**
 * Under access control, a node without a quorum refuses `/v1/cluster`, and only after a long wait. Its `/status`
 * needs no quorum, and says which peers it reaches.
 * @param {AbortSignal} signal
 * @returns {Promise<Api.Cluster>}
 */
export async function loadCluster(signal) {
  const request = get("v1/cluster", signal);
  if (!(await endsWithin(request, CLUSTER_PATIENCE_MS))) {
    const own = await ownReport(signal);
    if (own?.groups.some((group) => !hasQuorum(own, group))) return own;
  }
  try {
    return await request;
  } catch (error) {
    const own = error instanceof Problem && error.code === "unavailable" && await ownReport(signal);
    if (own) return own;
    throw error;
  }
}

/**
 * Returns true if a majority of the voters report. Without one, a group's primary is only the last known.
 * @param {Api.Cluster} cluster
 * @param {Api.ConsensusGroup} group
 */
export function hasQuorum({ silent_nodes }, { members }) {
  const voters = members.filter(({ votes }) => votes);
  return voters.filter(({ node }) => !silent_nodes.includes(node)).length * 2 > voters.length;
}

/** @param {Api.Cluster} cluster */
export function nodesOf({ groups, silent_nodes }) {
  const nodes = new Set([...groups.flatMap(({ members }) => members.map(({ node }) => node)), ...silent_nodes]);
  return [...nodes].sort((one, other) => one.localeCompare(other, "en", { numeric: true }));
}

/**
 * Returns nothing if the caller may not read it.
 * @param {AbortSignal} signal
 * @returns {Promise<Api.Cluster | undefined>}
 */
async function ownReport(signal) {
  try {
    return clusterOf(await get("status", signal));
  } catch (error) {
    if (error instanceof Problem && error.code === "denied") return undefined;
    throw error;
  }
}

/**
 * @param {Api.NodeStatus} status
 * @returns {Api.Cluster}
 */
function clusterOf({ node: own, peers, groups }) {
  const held = groups.filter(({ role }) => role !== "outside");
  const reached = new Set([own, ...peers.filter(({ linked }) => linked).map(({ node }) => node)]);
  const known = new Set([...held.flatMap(({ members }) => members), ...peers].map(({ node }) => node));
  return {
    isOwnReport: true,
    node: String(own),
    silent_nodes: [...known].filter((node) => !reached.has(node)).map(String),
    groups: held.map(({ group, protocol, primary, view, commit, halted, members }) => ({
      group,
      kind: "–",
      protocol,
      primary: primary === null ? null : String(primary),
      view: String(view),
      commit: commit === null ? null : String(commit),
      halted: halted?.what ?? null,
      members: members.map(({ node, votes, lag }) => ({ node: String(node), votes, lag })),
    })),
  };
}
