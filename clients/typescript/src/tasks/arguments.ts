/** Refuses the arguments that a worker would get as something else, such as a `Date` as a string. */

import { inspect } from "node:util";

import type { Fields } from "../core/encode.js";

const NESTING_MAX = 32;

export function checkArguments(taskName: string, args: unknown): void {
  if (!isPlainObject(args)) {
    throw new TypeError(`task "${taskName}" takes one plain object of arguments, and not ${describe(args)}`);
  }
  checkValue(args, `task "${taskName}": args`);
}

export function checkOptions(receiver: string, options: object, names: string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`${receiver} takes the options ${names.join(", ")}, and not "${unknown}"`);
  }
}

export function isPlainObject(value: unknown): value is Fields {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  // Under Jest, objects may have another realm's `Object.prototype`.
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

export function checkValue(value: unknown, place: string, depth = 0): void {
  if (depth > NESTING_MAX) {
    throw new RangeError(`${place} has more than ${NESTING_MAX} levels, or contains itself`);
  }
  if (value === null || typeof value === "string" || typeof value === "boolean") return;
  if (Number.isFinite(value)) return;
  if (Array.isArray(value)) {
    for (const [index, item] of value.entries()) checkValue(item, `${place}[${index}]`, depth + 1);
  } else if (isPlainObject(value)) {
    for (const [key, item] of Object.entries(value)) {
      // An undefined property is left out, and so reads as undefined again.
      if (item !== undefined) checkValue(item, `${place}.${key}`, depth + 1);
    }
  } else {
    throw new TypeError(`${place} is ${describe(value)}, which is not JSON; convert it, or pass an id`);
  }
}

function describe(value: unknown): string {
  return inspect(value, { depth: -1, maxStringLength: 40 });
}
