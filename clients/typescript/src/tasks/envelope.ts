/** The event of a call, which all languages share: the meta names the task, and the payload has its arguments. */

import { inspect } from "node:util";

import type { Delivery } from "../consumer/delivery.js";
import type { Fields } from "../core/encode.js";
import { parseJson } from "../core/json.js";
import { GiveUpError } from "../errors.js";
import { describe, isPlainObject, lostTypesOf, restoreTypes } from "./values.js";

type Meta = Record<string, string>;

export const GROUP = "workers";

/** The name is also that of the task's schedule, which has at most 80 bytes. */
const NAME = /^[A-Za-z0-9_.:-]{1,80}$/;
const RESERVED_META = ["task", "task_types", "declared_by", "parts", "previous"];
/** Half of the meta that an event may have. */
const TYPES_BYTES_MAX = 32 << 10;

const decoder = new TextDecoder();

export function checkName(name: string): void {
  if (typeof name !== "string" || !NAME.test(name)) {
    throw new TypeError(`${inspect(name)} cannot name a task; use 1 to 80 of A-Z, a-z, 0-9 and _.:-`);
  }
}

/** Returns the meta by which a worker finds the task and the types of the arguments. Refuses bad arguments. */
export function metaOf(name: string, args: unknown): Meta {
  if (!isPlainObject(args)) {
    throw new TypeError(`task "${name}" takes one plain object of arguments, and not ${describe(args)}`);
  }
  const types = JSON.stringify(lostTypesOf(args, `task "${name}": args`));
  if (Buffer.byteLength(types) > TYPES_BYTES_MAX) {
    const remedy = "pass some as strings, or make several calls";
    throw new RangeError(
      `task "${name}": the paths of the dates and bigints in args exceed 32 KiB; ${remedy}`,
    );
  }
  return types === "{}" ? { task: name } : { task: name, task_types: types };
}

/** Checks the meta that a program adds to a call. */
export function checkMeta(meta: Meta): void {
  if (!isPlainObject(meta))
    throw new TypeError(`meta must be an object of strings, and not ${describe(meta)}`);
  for (const [key, value] of Object.entries(meta)) {
    if (RESERVED_META.includes(key)) throw new TypeError(`meta.${key} belongs to the task; use another key`);
    if (typeof value !== "string")
      throw new TypeError(`meta.${key} must be a string, and not ${describe(value)}`);
  }
}

export function readName({ meta }: Delivery): string {
  if (meta.task === undefined)
    throw new GiveUpError('the event is not a call, because it lacks the meta "task"');
  return meta.task;
}

export function readArguments({ data, meta }: Delivery): Fields {
  // The bytes count, because a publisher without a client library may give no content type.
  const args = parseJson(decoder.decode(data) || "{}");
  if (!isPlainObject(args)) throw new GiveUpError("the payload of a call must be a JSON object");
  if (meta.task_types === undefined) return args;
  const types = parseJson(meta.task_types);
  if (!isPlainObject(types)) throw new GiveUpError('the meta "task_types" of a call must be a JSON object');
  return restoreTypes(args, (pointer) => types[pointer]) as Fields;
}

/** Names a call in a log line. */
export function describeCall({ meta, id, attempt }: Delivery): string {
  return `task ${JSON.stringify(meta.task ?? "")}, call ${JSON.stringify(id)}, attempt ${attempt}`;
}
