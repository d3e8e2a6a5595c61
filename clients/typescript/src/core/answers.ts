/** Checks that an answer names what its request named. A faulty proxy or cache may mix answers up. */

import { ChrononError } from "../errors.js";
import type { Fields } from "./encode.js";

export type Check = (answer: unknown) => boolean;

/** Accepts an object with those of the fields that are defined. A node returns a numeric id as text. */
export function about(names: Record<string, string | undefined>): Check {
  const pairs = Object.entries(names);
  return (answer) =>
    pairs.every(([field, name]) => name === undefined || fieldOf(answer, field) === String(name));
}

/** Accepts an object with this field, for an answer that names nothing. */
export function having(field: string): Check {
  return (answer) => fieldOf(answer, field) !== undefined;
}

/** Accepts an object with a list of any length. */
export function rows(field: string, check: Check): Check {
  return (answer) => {
    const list = fieldOf(answer, field);
    return Array.isArray(list) && list.every(check);
  };
}

/** Accepts one result for each check, in order. A refusal names nothing. */
export function resultsOf(checks: Check[]): Check {
  return (answer) => {
    const list = fieldOf(answer, "results");
    if (!Array.isArray(list) || list.length !== checks.length) return false;
    return checks.every((check, index) => check(list[index]) || Boolean(fieldOf(list[index], "problem")));
  };
}

/** Returns the error for a failed check. It does not quote the answer, which is somebody else's. */
export function foreignAnswer(url: string, path: string): ChrononError {
  const message = `the answer from ${url}${path} belongs to another request; check proxies and caches on the way`;
  return Object.assign(new ChrononError(message, "bad_response"), { maybeApplied: true });
}

function fieldOf(answer: unknown, field: string): unknown {
  return (answer as Fields | null | undefined)?.[field];
}
