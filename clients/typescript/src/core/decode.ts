/** Builds models from JSON: names in camel case, times as `Date`, and payloads as they were published. */

import { BINARY, contentType, type Fields } from "./encode.js";
import { parseJson } from "./json.js";

/** The parameter with which a node returns the exact bytes of each payload. */
export const UNPARSED = { encoding: "text" };

const TIMES = new Set(
  "due expires accepted at time died start end next lease_expires waiting_since".split(" "),
);
/** The fields whose keys belong to the user. */
const VERBATIM = new Set(["meta", "filter", "result", "flows", "tasks"]);
const CONTENT = new Set(["encoding", "payload", "payload_base64", "result_base64"]);
const CAMEL_NAMES_MAX = 1000;

/** Renaming its fields is otherwise the largest cost of a delivery. */
const camelNames = new Map<string, string>();

export function decode<T>(body: unknown): T {
  return convert("", body) as T;
}

function convert(name: string, value: unknown): unknown {
  if (typeof value === "string") return TIMES.has(name) ? new Date(value) : value;
  if (typeof value !== "object" || value === null) return value;
  // A group's limits have tasks by name, and its counters have a list of them.
  if (VERBATIM.has(name) && !(name === "tasks" && Array.isArray(value))) return value;
  if (Array.isArray(value)) return value.map((item) => convert(name === "tasks" ? "task" : name, item));
  const model: Fields = {};
  for (const key of Object.keys(value)) {
    if (!CONTENT.has(key)) model[camelCase(key)] = convert(key, (value as Fields)[key]);
  }
  return (value as Fields).encoding ? Object.assign(model, content(value as Fields)) : model;
}

function camelCase(field: string): string {
  let name = camelNames.get(field);
  if (name === undefined) {
    name = field.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
    if (camelNames.size < CAMEL_NAMES_MAX) camelNames.set(field, name);
  }
  return name;
}

function content(row: Fields): Fields {
  if ("result" in row) return {};
  if ("result_base64" in row)
    return { result: new Uint8Array(Buffer.from(row.result_base64 as string, "base64")) };
  if (row.encoding === "json") return { payload: row.payload };
  if (row.encoding === "base64") {
    const data = new Uint8Array(Buffer.from(row.payload_base64 as string, "base64"));
    return { payload: data, data };
  }
  const text = row.payload as string;
  const data = new TextEncoder().encode(text);
  const type = contentType((row.meta ?? {}) as Record<string, string>) ?? "";
  if (type === BINARY) return { payload: data, data };
  const value = type === "application/json" || type.endsWith("+json") ? parseJson(text) : undefined;
  // As on the server, a JSON string and text that is not JSON stay as they are.
  return { payload: value === undefined || typeof value === "string" ? text : value, data };
}
