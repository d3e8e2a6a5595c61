/** Verifies webhook requests, which are signed as Standard Webhooks specifies. */

import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { types } from "node:util";

import { SignatureError } from "./errors.js";

/** An authentic request. The signature covers only `id`, `timestamp` and `body`. */
export interface Webhook {
  /** The delivery key: the same in every attempt, and unique to the event. Deduplicate by it. */
  id: string;
  timestamp: Date;
  body: Uint8Array;
  topic: string | undefined;
  /** The publisher's id, which other events may have too. */
  eventId: string | undefined;
  key: string | undefined;
  attempt: number | undefined;
  due: Date | undefined;
  meta: Record<string, string>;
}

export interface VerifyOptions {
  /** The largest difference between the request's timestamp and `now`. The default is 5 minutes. */
  toleranceMs?: number;
  now?: Date;
}

/** The `Headers` of `fetch`, or the object of `node:http`, in any letter case. */
export type WebhookHeaders = Iterable<[string, string]> | Record<string, string | string[] | undefined>;

const META = "chronon-meta-";

/** Returns a new signing secret for `endpoints.set` and `verifyWebhook`. */
export function generateSecret(): string {
  return `whsec_${randomBytes(32).toString("base64")}`;
}

/**
 * Returns the request's fields if one of the secrets has signed it recently, and throws
 * `SignatureError` otherwise. `body` must be as it was received, and not parsed.
 */
export function verifyWebhook(
  body: Uint8Array | ArrayBuffer | string,
  headers: WebhookHeaders,
  secrets: string | readonly string[],
  { toleranceMs = 300_000, now = new Date() }: VerifyOptions = {},
): Webhook {
  const bytes = rawBytes(body);
  const keys = [secrets].flat().map(signingKey);
  if (keys.length === 0) throw new TypeError("give at least one secret");

  const fields = lowerCase(headers);
  const id = required(fields, "webhook-id");
  const stamp = required(fields, "webhook-timestamp");
  const given = required(fields, "webhook-signature")
    .split(" ")
    .map((each) => Buffer.from(each));
  if (!/^\d{1,11}$/.test(stamp)) throw new SignatureError("the header webhook-timestamp is not a Unix time");
  const isSigned = keys.some((key) => {
    const digest = createHmac("sha256", key).update(`${id}.${stamp}.`).update(bytes).digest("base64");
    const expected = Buffer.from(`v1,${digest}`);
    return given.some((each) => each.length === expected.length && timingSafeEqual(each, expected));
  });
  if (!isSigned)
    throw new SignatureError("no signature matches; check the secret, and that the body is unchanged");
  const timestamp = new Date(Number(stamp) * 1000);
  // The negation also refuses a tolerance or a time that is NaN.
  if (!(Math.abs(now.getTime() - timestamp.getTime()) <= toleranceMs)) {
    throw new SignatureError(
      `the request was signed at ${timestamp.toISOString()}, more than ${toleranceMs} ms from now`,
    );
  }

  const optional = <T>(name: string, convert: (value: string) => T) => {
    const value = fields.get(name);
    return value === undefined ? undefined : convert(value);
  };
  return {
    id,
    timestamp,
    body: bytes,
    topic: optional("chronon-topic", unescape),
    eventId: optional("chronon-message-id", unescape),
    key: optional("chronon-ordering-key", unescape),
    attempt: optional("chronon-attempt", Number),
    due: optional("chronon-due", (ms) => new Date(Number(ms))),
    meta: meta(fields),
  };
}

function rawBytes(body: Uint8Array | ArrayBuffer | string): Uint8Array {
  if (typeof body === "string") return Buffer.from(body);
  if (ArrayBuffer.isView(body)) return body;
  if (types.isAnyArrayBuffer(body)) return new Uint8Array(body);
  throw new TypeError("the body must be the raw bytes of the request; do not parse it first");
}

function signingKey(secret: string): Buffer {
  const encoded = typeof secret === "string" ? secret.replace(/^whsec_/, "") : "";
  const key = Buffer.from(encoded, "base64");
  const padded = encoded.padEnd(Math.ceil(encoded.length / 4) * 4, "=");
  if (key.toString("base64") !== padded || key.length < 24 || key.length > 64) {
    throw new TypeError("a secret must be `whsec_` and the base64 of 24 to 64 bytes");
  }
  return key;
}

function lowerCase(headers: WebhookHeaders): Map<string, string> {
  const pairs = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  return new Map(
    pairs.flatMap(([name, value]) =>
      value === undefined ? [] : [[name.toLowerCase(), [value].flat().join(" ")]],
    ),
  );
}

function required(fields: Map<string, string>, name: string): string {
  const value = fields.get(name);
  if (!value) throw new SignatureError(`the header ${name} is missing`);
  return value;
}

function meta(fields: Map<string, string>): Record<string, string> {
  const cased = (fields.get("chronon-key-case") ?? "").split(",").map((key) => key.trim());
  const spelling = new Map(cased.map((key) => [META + key.toLowerCase(), key]));
  return Object.fromEntries(
    [...fields]
      .filter(([name]) => name.startsWith(META))
      .map(([name, value]) => [unescape(spelling.get(name) ?? name.slice(META.length)), unescape(value)]),
  );
}

/** A value such as "100% sure" is sent as it is, so one that does not decode is not encoded. */
function unescape(value: string): string {
  try {
    return decodeURIComponent(value);
  } catch {
    return value;
  }
}
