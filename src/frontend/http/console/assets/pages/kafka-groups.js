// The consumer groups of Kafka clients.

import { Problem, get, getAll, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { amount, badge, card, empty, heading, link, topicLink } from "../ui/blocks.js";
import { currentPage, filterInput, pagedTable } from "../ui/table.js";

const key = (/** @type {Api.KafkaGroup} */ group) => [group.name, ...group.topics];

/** @returns {Page} */
export function kafkaGroups() {
  return {
    title: "Kafka groups",
    // Each visible row costs a request.
    intervalMs: 5_000,
    async load(signal) {
      /** @type {Api.KafkaGroup[]} */
      const rows = await getAll("v1/kafka-groups", "groups", signal);
      const { matching, from, to } = currentPage(rows, key);
      const details = await Promise.all(matching.slice(from, to).map((group) => describe(group.name, signal)));
      const number = (/** @type {string} */ name, /** @type {(of: Api.KafkaGroupDetail) => number} */ pick) => {
        const found = details.find((detail) => detail?.name === name);
        return found ? amount(pick(found)) : "–";
      };
      return () => [
        heading("Kafka groups", "The members of a Kafka group share the partitions of its topics.",
          h("a.button", { href: href("groups") }, "Native groups")),
        card(plural(rows.length, "group"),
          rows.length > 0
            ? pagedTable(rows, key, [
              { title: "Group", cell: ({ name }) => link(href("kafka-group", { name }), name) },
              { title: "Topics", cell: ({ topics }) => topics.map((topic, at) => [at > 0 && ", ", topicLink(topic)]) },
              { title: "Status", cell: kafkaBadge },
              { title: "Members", kind: "number", cell: ({ name }) => number(name, (of) => of.members.length) },
              { title: "Lag", kind: "number", cell: ({ name }) => number(name, (of) => of.lag) },
            ])
            : empty("groups", "No Kafka groups", "A Kafka consumer with a group.id creates one."),
          rows.length > 0 && filterInput()),
      ];
    },
  };
}

/** @param {Api.KafkaGroup} group */
export function kafkaBadge({ state }) {
  if (state.endsWith("Rebalance")) return badge("warn", "Rebalancing");
  return badge(state === "Stable" ? "good" : "plain", state);
}

/**
 * Returns null for a group that was deleted after the listing.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Api.KafkaGroupDetail | null>}
 */
async function describe(name, signal) {
  try {
    return await get(path`v1/kafka-groups/${name}`, signal);
  } catch (error) {
    if (error instanceof Problem && error.code === "not_found") return null;
    throw error;
  }
}
