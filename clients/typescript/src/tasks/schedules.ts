/**
 * Keeps the schedules of a topic as its workers declare them.
 *
 * A digest of all declarations marks both a worker's name and its schedules. A worker changes the schedules of
 * another digest only once no worker has that digest, so a rolling deployment changes each schedule once.
 */

import { createHash } from "node:crypto";

import type { Chronon } from "../client.js";
import { encode } from "../core/encode.js";
import { NotFoundError, PermissionDeniedError } from "../errors.js";
import type { ScheduleOptions } from "../options.js";
import type { Declaration } from "./declarations.js";
import { GROUP } from "./envelope.js";

export interface Change {
  action: "set" | "delete";
  name: string;
}

const DIGEST_CHARACTERS = 16;
/** A version may come and go between two looks at the workers. */
const REREAD_MS_MAX = 300_000;

/** `existing` has the digest of each schedule, or undefined for one that was made by hand. */
export function planChanges(
  own: { names: string[]; digest: string | undefined },
  existing: ReadonlyMap<string, string | undefined>,
  liveDigests: ReadonlySet<string>,
): Change[] {
  const isOrphan = (digest: string) => digest !== own.digest && !liveDigests.has(digest);
  const changes: Change[] = [];
  for (const name of own.names) {
    const digest = existing.get(name);
    if (digest === undefined || isOrphan(digest)) changes.push({ action: "set", name });
  }
  for (const [name, digest] of existing) {
    if (digest !== undefined && isOrphan(digest) && !own.names.includes(name)) {
      changes.push({ action: "delete", name });
    }
  }
  return changes;
}

export class ScheduleKeeper {
  /** Undefined if no task has `cron`. */
  readonly digest: string | undefined;
  readonly #client: Chronon;
  readonly #topic: string;
  readonly #declared = new Map<string, ScheduleOptions>();
  #lastRead: { liveDigests: string; atMs: number } | undefined;

  constructor(client: Chronon, topic: string, tasks: Iterable<Declaration>) {
    this.#client = client;
    this.#topic = topic;
    for (const { name, schedule } of tasks) if (schedule) this.#declared.set(name, schedule);
    this.digest = digestOf(this.#declared);
  }

  /** Returns the changes that are due. It reads the schedules only if the workers may have changed them. */
  async look({ needsListing = false } = {}): Promise<Change[]> {
    const listed = await this.#liveDigests();
    // Other workers would undo the changes of one that they cannot see.
    if (needsListing && this.digest !== undefined && !listed.has(this.digest)) return [];
    const liveDigests = [...listed].sort().join();
    const last = this.#lastRead;
    if (last?.liveDigests === liveDigests && performance.now() < last.atMs + REREAD_MS_MAX) return [];
    const schedules = await this.#client.schedules.list(this.#topic);
    const existing = new Map(schedules.map(({ name, meta }) => [name, meta?.declared_by]));
    // A worker that has started since the first question may have written some of these.
    const live = await this.#liveDigests();
    const changes = planChanges({ names: [...this.#declared.keys()], digest: this.digest }, existing, live);
    const atMs = performance.now();
    this.#lastRead = changes.length > 0 ? undefined : { liveDigests: [...live].sort().join(), atMs };
    return changes;
  }

  async apply({ action, name }: Change): Promise<void> {
    const { schedules } = this.#client;
    const options = this.#declared.get(name);
    try {
      if (options && this.digest) {
        await schedules.set(
          this.#topic,
          name,
          {},
          { ...options, meta: { task: name, declared_by: this.digest } },
        );
      } else {
        await schedules.delete(this.#topic, name);
      }
    } catch (error) {
      // Another worker was faster.
      if (action === "delete" && error instanceof NotFoundError) return;
      if (!(error instanceof PermissionDeniedError)) throw error;
      const message = `this worker must ${action} the schedule ${JSON.stringify(name)} of topic "${this.#topic}"`;
      throw Object.assign(error, {
        message: `${message}, which needs the right "schedule": ${error.message}`,
      });
    }
  }

  async #liveDigests(): Promise<Set<string>> {
    const workers = await this.#client.groups.workers(this.#topic, GROUP).catch((error: unknown) => {
      // The first worker creates the group.
      if (error instanceof NotFoundError) return [];
      throw error;
    });
    return new Set(workers.flatMap(({ name }) => /#([^#]+)$/.exec(name)?.[1] ?? []));
  }
}

/** The order of the tasks and of their options does not count. */
function digestOf(declared: ReadonlyMap<string, ScheduleOptions>): string | undefined {
  if (declared.size === 0) return undefined;
  const lines = [...declared].flatMap(([name, options]) =>
    Object.entries(encode(options)).map((option) => JSON.stringify([name, ...option])),
  );
  return createHash("sha256").update(lines.sort().join("\n")).digest("hex").slice(0, DIGEST_CHARACTERS);
}
