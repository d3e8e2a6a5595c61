// Judges the cluster's health from its consensus groups and one node's metrics.

import { hasQuorum, nodesOf } from "../lib/cluster.js";
import { plural } from "../lib/format.js";
import { labelValues, nodeOf, total } from "../lib/metrics.js";
import { notice } from "./blocks.js";

/** Gauges that are zero on a healthy node. */
const ALARMS = [
  ["disk_full", "has a full disk."],
  ["clocks_disagree", "sees no majority of clocks that agree."],
  ["clock_outvoted", "has a clock that disagrees with the majority."],
  ["groups_diverged", "and another voter have computed different results."],
  ["peers_refused", "refuses a peer."],
];

/**
 * @param {Api.Cluster} cluster
 * @param {import("../lib/metrics.js").Metrics} metrics
 * @param {Connection | undefined} connection
 * @param {Child} [aside]
 */
export function healthNotice(cluster, metrics, connection, aside) {
  const leaderless = cluster.groups.filter(({ primary }) => primary === null).length;
  const cutOff = cluster.groups.filter((group) => !hasQuorum(cluster, group)).length;
  // The cluster's state lacks a group whose replicas are all down.
  const reported = new Set(cluster.groups.map(({ group }) => String(group)));
  const missing = labelValues(metrics, "group_has_leader").filter((group) => !reported.has(group)).length;
  const subject = nodeOf(metrics) ? `Node ${nodeOf(metrics)}` : "A node";
  const outages = [
    ...(missing > 0 && cluster.silent_nodes.length > 0 && !cluster.isOwnReport
      ? [`No replica reports in ${plural(missing, "consensus group")}.`] : []),
    ...(cutOff > 0 ? [`This node reaches no majority in ${plural(cutOff, "consensus group")}.`] : []),
    ...(leaderless > 0 ? [`There is no primary in ${plural(leaderless, "consensus group")}.`] : []),
    ...cluster.groups.flatMap(({ group, halted }) =>
      (halted ? `Consensus group ${group} has halted: ${halted}.` : [])),
  ];
  const warnings = [
    ...cluster.silent_nodes.map((node) => `Node ${node} does not report.`),
    ...ALARMS.filter(([metric]) => total(metrics, metric) > 0).map(([, text]) => `${subject} ${text}`),
    ...(cluster.isOwnReport ? [`This is only what node ${cluster.node} sees, as the cluster does not answer.`] : []),
  ];
  if (outages.length > 0) return notice("bad", "The cluster is failing.", [...outages, ...warnings].join(" "), aside);
  if (warnings.length > 0) return notice("warn", "The cluster is degraded.", warnings.join(" "), aside);
  if (connection !== "live") return notice("warn", "The cluster's health is unknown.", "An answer is missing.", aside);
  const size = `${plural(nodesOf(cluster).length, "node")} and ${plural(cluster.groups.length, "consensus group")}`;
  return notice("good", "The cluster is healthy.", `It has ${size}, each with a primary.`, aside);
}
