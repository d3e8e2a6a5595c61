/** The event of a call, which all languages share: the meta names the task, and the payload has its arguments. */

import { inspect } from "node:util";

import type { Delivery } from "../consumer/delivery.js";
import type { Fields } from "../core/encode.js";
import { parseJson } from "../core/json.js";
import { GiveUpError } from "../errors.js";
import { isPlainObject } from "./arguments.js";

export const GROUP = "workers";

/** The name is also that of the task's schedule, which has at most 80 bytes. */
const NAME = /^[A-Za-z0-9_.:-]{1,80}$/;

export function checkName(name: string): void {
  if (typeof name !== "string" || !NAME.test(name)) {
    throw new TypeError(`${inspect(name)} cannot name a task; use 1 to 80 of A-Z, a-z, 0-9 and _.:-`);
  }
}

export function metaOf(name: string): Record<string, string> {
  return { task: name };
}

export function readName({ meta }: Delivery): string {
  if (meta.task === undefined)
    throw new GiveUpError('the event is not a call, because it lacks the meta "task"');
  return meta.task;
}

export function readArguments({ data }: Delivery): Fields {
  // The bytes count, because a publisher without a client library may give no content type.
  const args = parseJson(new TextDecoder().decode(data) || "{}");
  if (!isPlainObject(args)) throw new GiveUpError("the payload of a call must be a JSON object");
  return args;
}
