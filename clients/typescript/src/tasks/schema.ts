/** Checks and converts arguments and results by a Standard Schema, as zod, Valibot and ArkType make them. */

import { reasonOf } from "../consumer/failures.js";
import { type LostType, placeOf, pointerOf, restoreTypes } from "./values.js";

/** A Standard Schema of version 1 (https://standardschema.dev) that takes `I` and gives `O`. */
export interface Schema<I = unknown, O = I> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Validation<O> | Promise<Validation<O>>;
    readonly types?: { readonly input: I; readonly output: O } | undefined;
  };
}

type Validation<O = unknown> = { value: O; issues?: undefined } | { issues: readonly Issue[] };

interface Issue {
  message: string;
  path?: readonly (PropertyKey | { key: PropertyKey })[] | undefined;
}

const SHOWN_ISSUES_MAX = 5;
/** The type that a leaf of JSON may have had, if a schema refuses it. */
const OTHER_TYPES: Record<string, LostType> = { string: "date", number: "bigint", bigint: "number" };

export function checkSchema(subject: string, schema: Schema | undefined): void {
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function") {
    throw new TypeError(`${subject} must be a Standard Schema, such as one of zod, Valibot or ArkType`);
  }
}

/** Returns the schema of a function that returns its value or throws. */
export function schemaOf(parse: (value: unknown) => unknown): Schema {
  const refuse = (error: unknown) => ({ issues: [{ message: reasonOf(error) }] });
  const validate = (given: unknown) => {
    try {
      const value = parse(given);
      return value instanceof Promise ? value.then((value: unknown) => ({ value }), refuse) : { value };
    } catch (error) {
      return refuse(error);
    }
  };
  return { "~standard": { version: 1, validate } };
}

/** Throws a `TypeError` if a value does not fit. Only an asynchronous schema gives a promise. */
export function checkFit(schema: Schema | undefined, value: unknown, subject: string): void | Promise<void> {
  const judge = ({ issues }: Validation) => {
    if (issues) throw misfit(subject, issues);
  };
  const validation = schema?.["~standard"].validate(value);
  return validation instanceof Promise ? validation.then(judge) : validation && judge(validation);
}

/**
 * Returns the schema's output for a value that was read from JSON, or throws a `TypeError`.
 *
 * A standard schema does not show its types, so a leaf that it refuses is offered again as a `Date` or a `bigint`.
 */
export async function readValue(
  schema: Schema | undefined,
  json: unknown,
  subject: string,
): Promise<unknown> {
  if (!schema) return json;
  const first = await schema["~standard"].validate(json);
  if (!first.issues) return first.value;
  const refused = new Set(first.issues.map(pointerOfIssue));
  const restored = restoreTypes(json, (pointer, leaf) => refused.has(pointer) && OTHER_TYPES[typeof leaf]);
  const second = await schema["~standard"].validate(restored);
  if (!second.issues) return second.value;
  // The first issues name the types that the sender has given.
  const remaining = new Set(second.issues.map(pointerOfIssue));
  const issues = first.issues.filter((issue) => remaining.has(pointerOfIssue(issue)));
  throw misfit(subject, issues.length > 0 ? issues : second.issues);
}

function misfit(subject: string, issues: readonly Issue[]): TypeError {
  // The list of ArkType is a subclass of `Array`, whose `map` and `slice` would call its constructor.
  const lines = [...issues].slice(0, SHOWN_ISSUES_MAX).map((issue) => {
    const place = placeOf("", pathOf(issue)).replace(/^\./, "");
    return place === "" ? issue.message : `${place}: ${issue.message}`;
  });
  return new TypeError(`${subject}: ${lines.join("; ")}`, { cause: issues });
}

function pathOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (step) => (typeof step === "object" ? step.key : step));
}

function pointerOfIssue(issue: Issue): string {
  return pointerOf(pathOf(issue));
}
