// A key-value store for the workload lin-kv. The first node logs and executes every request.

import { Node } from "./chronon_node.mjs";

const node = await Node.start();
/** @type {Map<number, number>} */
const values = new Map();
/** @type {Set<string>} The network may repeat a forwarded request. */
const served = new Set();

/** @param {string} client @param {import("./chronon_node.mjs").Body} body */
function execute(client, body) {
  served.add(client);
  if (body.type === "write") {
    values.set(body.key, body.value);
    return { type: "write_ok" };
  }
  if (!values.has(body.key)) return { type: "error", code: 20 };
  if (body.type === "read") return { type: "read_ok", value: values.get(body.key) };
  if (values.get(body.key) !== body.from) return { type: "error", code: 22 };
  values.set(body.key, body.to);
  return { type: "cas_ok" };
}

node.on(["read", "write", "cas"], async (request) => {
  if (node.id !== node.ids[0]) {
    node.forward(node.ids[0], request);
  } else if (!served.has(request.src)) {
    node.disk.append([request.src, request.body]);
    const answer = execute(request.src, request.body);
    node.reply(request, answer); // The bug: the record is not durable yet.
  }
});

for (const [client, body] of node.disk.records) execute(client, body);
node.state = () => JSON.stringify(Object.fromEntries(values));
await node.run();
