/**
 * Carries arguments and results as JSON.
 *
 * JSON shows a `Date` as a string, and has one type of number. The types that it loses are listed apart from it,
 * by JSON Pointer, so that a reader in another language sees plain values.
 */

import { inspect, types } from "node:util";

import type { Fields } from "../core/encode.js";
import { ExactNumber } from "../exact-number.js";

export type LostType = "date" | "bigint" | "number" | "exact";

export type LostTypes = Record<string, LostType>;

type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

/** The type of a result that has no schema, after its way through JSON. */
export type Plain<T> = T extends Json
  ? T
  : T extends Date
    ? string
    : T extends bigint | ExactNumber
      ? T | number
      : T extends object
        ? { [K in keyof T]: Plain<T[K]> }
        : T;

type Path = readonly PropertyKey[];

const NESTING_MAX = 32;
/** A time without an offset would depend on the worker's zone. */
const INSTANT = /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/;

export function isPlainObject(value: unknown): value is Fields {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  // Under Jest, objects may have another realm's `Object.prototype`.
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Returns the types that JSON loses. Throws for a value that it cannot carry, and names its place. */
export function lostTypesOf(root: unknown, subject: string): LostTypes {
  const lost: LostTypes = {};
  const path: PropertyKey[] = [];
  const visit = (value: unknown, key?: PropertyKey): void => {
    if (key !== undefined) path.push(key);
    if (path.length > NESTING_MAX) {
      throw new RangeError(
        `${placeOf(subject, path)} has more than ${NESTING_MAX} levels, or contains itself`,
      );
    }
    const type = lostTypeOf(value);
    if (type) {
      lost[pointerOf(path)] = type;
    } else if (Array.isArray(value)) {
      for (const [index, item] of value.entries()) visit(item, index);
    } else if (isPlainObject(value)) {
      // An undefined property is left out, and so reads as undefined again.
      for (const [name, item] of Object.entries(value)) if (item !== undefined) visit(item, name);
    } else if (!isJsonLeaf(value)) {
      const remedy = "give JSON, a Date or a bigint, or pass an id";
      throw new TypeError(`${placeOf(subject, path)} is ${describe(value)}, which cannot be sent; ${remedy}`);
    }
    if (key !== undefined) path.pop();
  };
  visit(root);
  return lost;
}

/** Returns a copy in which each leaf is converted to the type that `choose` gives, if it can have that type. */
export function restoreTypes(root: unknown, choose: (pointer: string, leaf: unknown) => unknown): unknown {
  const visit = (value: unknown, path: Path): unknown => {
    if (path.length > NESTING_MAX) return value;
    if (Array.isArray(value)) return value.map((item, index) => visit(item, [...path, index]));
    if (!isPlainObject(value)) return convert(value, choose(pointerOf(path), value));
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, visit(item, [...path, key])]));
  };
  return visit(root, []);
}

export function pointerOf(path: Path): string {
  return path.map((key) => `/${String(key).replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");
}

export function placeOf(subject: string, path: Path): string {
  return subject + path.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`)).join("");
}

export function describe(value: unknown): string {
  return inspect(value, { depth: -1, maxStringLength: 40 });
}

function isJsonLeaf(value: unknown): boolean {
  return value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

function lostTypeOf(value: unknown): LostType | undefined {
  if (typeof value === "bigint") return "bigint";
  // Its digits would be read as a `bigint`.
  if (typeof value === "number")
    return Number.isInteger(value) && !Number.isSafeInteger(value) ? "number" : undefined;
  if (value instanceof ExactNumber) return "exact";
  return types.isDate(value) && !Number.isNaN(value.getTime()) ? "date" : undefined;
}

function convert(leaf: unknown, type: unknown): unknown {
  const isNumeric = typeof leaf === "number" || typeof leaf === "bigint";
  if (type === "date" && typeof leaf === "string") return dateOf(leaf) ?? leaf;
  if (type === "bigint" && typeof leaf === "number" && Number.isInteger(leaf)) return BigInt(leaf);
  if (type === "number" && typeof leaf === "bigint" && String(Number(leaf)) === String(leaf))
    return Number(leaf);
  if (type === "exact" && isNumeric) return new ExactNumber(String(leaf));
  return leaf;
}

function dateOf(text: string): Date | undefined {
  const day = INSTANT.exec(text)?.[1];
  const date = new Date(text);
  if (day === undefined || Number.isNaN(date.getTime())) return undefined;
  // `Date` would take February 30 for a day of March.
  return new Date(`${day}T00:00Z`).toJSON()?.startsWith(day) ? date : undefined;
}
