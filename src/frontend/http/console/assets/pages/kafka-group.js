// One Kafka group: its offsets, lag and members.

import { get, path, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { refusal } from "../lib/rights.js";
import { go, href, parameter } from "../lib/router.js";
import { ask, button } from "../ui/actions.js";
import { amount, card, heading, name, tiles } from "../ui/blocks.js";
import { TOPIC } from "../ui/columns.js";
import { pagedTable, table } from "../ui/table.js";
import { kafkaBadge } from "./kafka-groups.js";

/** @returns {Page} */
export function kafkaGroup() {
  const groupName = parameter("name");
  return {
    title: groupName,
    async load(signal) {
      /** @type {Api.KafkaGroupDetail} */
      const group = await get(path`v1/kafka-groups/${groupName}`, signal);
      return () => [
        heading([name(groupName), kafkaBadge(group)],
          ["Kafka group", group.assignor && [" with the assignor ", name(group.assignor)]], deleteButton(group)),
        tiles([
          { label: "Lag", value: group.lag, note: "After the committed offsets" },
          { label: "Members", value: group.members.length, note: "Consumers" },
          { label: "Generation", value: group.generation, note: "Rises with each rebalance" },
        ]),
        card("Offsets", offsetTable(group)),
        card("Members", memberTable(group)),
      ];
    },
  };
}

/** @param {Api.KafkaGroupDetail} group */
function offsetTable({ offsets }) {
  if (offsets.length === 0) return h("p.blank", {}, "The group reads no partition.");
  return pagedTable(offsets, (row) => [row.topic, String(row.partition)], [
    TOPIC,
    { title: "Partition", kind: "number", cell: (row) => String(row.partition) },
    { title: "Committed", kind: "number", cell: (row) => row.committed ?? "–" },
    { title: "End", kind: "number", cell: (row) => row.end },
    { title: "Lag", kind: "number", cell: (row) => (row.lag === null ? "–" : amount(row.lag)) },
  ]);
}

/** @param {Api.KafkaGroupDetail} group */
function memberTable({ members }) {
  if (members.length === 0) return h("p.blank", {}, "No consumer is connected.");
  return table(members, (member) => [member.id], [
    { title: "Member", cell: (member) => name(member.id) },
    { title: "Client", cell: (member) => name(member.client_id) },
    { title: "Host", cell: (member) => name(member.host) },
    { title: "Instance", cell: (member) => name(member.instance ?? "–") },
  ]);
}

/** @param {Api.KafkaGroupDetail} group */
function deleteButton(group) {
  const confirm = () => ask({
    title: "Delete this Kafka group?",
    text: [name(group.name), " loses its offsets. Its next consumers start where auto.offset.reset says."],
    verb: "Delete",
    isDestructive: true,
    async change() {
      await send("DELETE", path`v1/kafka-groups/${group.name}`);
      go(href("kafka-groups"));
      return `Deleted ${group.name}.`;
    },
  });
  const denied = group.topics.map((topic) => refusal("manage", topic, group.name)).find(Boolean);
  const inUse = group.members.length > 0 ? "The group has members. Stop its consumers first." : undefined;
  return button("Delete group", confirm, { refusal: denied ?? inUse });
}
