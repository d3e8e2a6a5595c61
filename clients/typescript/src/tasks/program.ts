/** Loads the program of a worker, and ends its process. */

import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";

import { currentAttempt } from "./attempt.js";
import { Tasks } from "./registry.js";

const FLUSH_MS_MAX = 500;

export class UsageError extends Error {}

export async function loadTasks(target: string): Promise<Tasks> {
  const [, file = target, name = "tasks"] = /^(.+):([\w$]+)$/.exec(target) ?? [];
  if (!existsSync(file)) throw new UsageError(`cannot find the file "${file}"`);
  type Exports = Record<string, unknown>;
  const module = (await import(pathToFileURL(file).href)) as Exports;
  // The exports of CommonJS may be only under `default`.
  const tasks = module[name] ?? (module.default as Exports | undefined)?.[name];
  if (!(tasks instanceof Tasks)) {
    const remedy = "give FILE:NAME, and run the command of the chronon-client that it imports";
    throw new UsageError(`${file} exports no Tasks object "${name}"; ${remedy}`);
  }
  if (tasks.declarations.tasks.size === 0) {
    throw new UsageError(`${target} has no tasks; import the modules that declare them in ${file}`);
  }
  return tasks;
}

/** Exits although the program's timers and sockets are open, once a pipe has taken the last output. */
export function exit(status: number): void {
  const end = () => currentAttempt.exit(() => process.exit(status));
  setTimeout(end, FLUSH_MS_MAX);
  process.stdout.write("", () => process.stderr.write("", end));
}
