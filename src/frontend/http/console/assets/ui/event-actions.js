// The buttons that cancel events and redrive dead letters, wherever those are shown.

import { messageOf, path, send } from "../lib/api.js";
import { count, plural, sentence } from "../lib/format.js";
import { zone } from "../lib/preferences.js";
import { refusal } from "../lib/rights.js";
import { queryString } from "../lib/router.js";
import { ask, button, perform, toast } from "./actions.js";
import { name } from "./blocks.js";
import { criteria } from "./event-filter.js";

/** @type {import("./table.js").Column<Api.Event>} */
export const CANCEL = {
  title: "Actions", kind: "buttons",
  cell: ({ topic, id, meta }) => cancelButton("Cancel", { topic, id, partition_key: meta?.partition_key }),
};

/** @type {import("./table.js").Column<Api.Event>} */
export const REDRIVE = {
  title: "Actions", kind: "buttons",
  cell: (event) => event.delivery && redriveButton(event, event.delivery.group),
};

/**
 * @param {string} label
 * @param {{topic: string, id: string, partition_key?: string}} event
 */
export function cancelButton(label, { topic, id, partition_key }) {
  return button(label, () => ask({
    title: "Cancel this event?",
    text: [name(id), " will not be delivered to any consumer group from now on."],
    verb: "Cancel event",
    isDestructive: true,
    change: async () => {
      const { was } = await send("DELETE", path`v1/topics/${topic}/events/${id}` + queryString({ partition_key }));
      return `The event is cancelled.${was === "running" ? " Its consumer may still finish the work." : ""}`;
    },
  }), { refusal: refusal("publish", topic) });
}

/**
 * Counts the events that match the filter of the address, and then asks whether to cancel them.
 * @param {string} topic
 */
export function cancelMatchingButton(topic) {
  const route = path`v1/topics/${topic}/cancel`;
  const act = async () => {
    const filter = cancelFilter();
    try {
      const { matched } = await send("POST", route, { ...filter, dry_run: true });
      if (matched === 0) return toast("warn", "No unfinished event matches the filter.");
      ask({
        title: `Cancel ${plural(matched, "event")}?`,
        text: ["This cancels all unfinished events of ", name(topic), " that match, not only those of this tab."],
        verb: "Cancel events",
        isDestructive: true,
        change: async () => {
          const { cancelled, running } = await send("POST", route, filter);
          return `Cancelled ${plural(cancelled, "event")}${running > 0 ? `, with ${count(running)} in flight` : ""}.`;
        },
      });
    } catch (error) {
      toast("bad", sentence(messageOf(error)));
    }
  };
  return button("Cancel matching", act, { refusal: refusal("manage", topic) });
}

/**
 * @param {{topic: string, partition: number, seq?: string | null}} event
 * @param {string} group
 */
export function redriveButton(event, group) {
  const change = () => redrive(event.topic, group, { letters: [letterOf(event)] });
  const options = { refusal: refusal("manage", event.topic, group) };
  return Boolean(event.seq) && button("Redrive", () => perform(change), { ...options, symbol: "retry" });
}

/**
 * @param {string} topic
 * @param {string} group
 * @param {{all: true} | {letters: string[]}} choice
 */
export async function redrive(topic, group, choice) {
  const { redriven } = await send("POST", path`v1/topics/${topic}/groups/${group}/redrive`, choice);
  return `Redrove ${plural(redriven, "dead letter")}.`;
}

/**
 * Returns the name that an event has among the dead letters of a consumer group.
 * @param {{partition: number, seq?: string | null}} event
 */
export function letterOf({ partition, seq }) {
  return `${partition}:${seq}`;
}

/** A body has its meta as an object, where a query has `name=value`. */
function cancelFilter() {
  const { meta, ...texts } = criteria();
  const [metaName, ...value] = meta.split("=");
  const given = Object.entries(texts).filter(([, text]) => text !== "");
  return { ...Object.fromEntries(given), meta: meta ? { [metaName]: value.join("=") } : undefined, zone: zone() };
}
