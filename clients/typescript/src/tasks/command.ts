#!/usr/bin/env node
/** The command `chronon-worker`. */

import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

import { CONCURRENCY_MAX } from "../consumer/consumer.js";
import type { Tasks } from "./registry.js";
import { supervise } from "./shutdown.js";

const USAGE = `usage: chronon-worker FILE[:NAME] [--concurrency N] [--grace-seconds N]

Runs tasks until SIGTERM or SIGINT.

  FILE[:NAME]        the module that exports the Tasks object (default NAME: tasks)
  --concurrency N    calls at once (default: 1)
  --grace-seconds N  the time after a signal at which unfinished calls go back (default: 20)`;
const GRACE_SECONDS_MAX = 86_400;
const FLUSH_MS_MAX = 500;

class UsageError extends Error {}

async function main(): Promise<void> {
  const { values, positionals } = readCommandLine();
  if (values.help) return console.log(USAGE);
  const [target] = positionals;
  if (target === undefined || positionals.length > 1) throw new UsageError(`give one file\n${USAGE}`);
  const concurrency = readNumber("--concurrency", values.concurrency, 1, CONCURRENCY_MAX);
  const graceSeconds = readNumber("--grace-seconds", values["grace-seconds"], 0, GRACE_SECONDS_MAX);
  const tasks = await load(target);
  const names = [...tasks.declarations.keys()].join(", ");
  console.error(`chronon: running the tasks of topic "${tasks.topic}": ${names}`);
  await supervise(tasks.createWorker(), concurrency, graceSeconds);
}

function readCommandLine() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        concurrency: { type: "string", default: "1" },
        "grace-seconds": { type: "string", default: "20" },
        help: { type: "boolean", short: "h" },
      },
    });
  } catch (cause) {
    throw new UsageError(`${(cause as Error).message}\n${USAGE}`, { cause });
  }
}

function readNumber(flag: string, text: string, min: number, max: number): number {
  const value = text.trim() === "" ? NaN : Number(text);
  if (!(value >= min && value <= max)) throw new UsageError(`${flag} ${text} must be from ${min} to ${max}`);
  return value;
}

async function load(target: string): Promise<Tasks> {
  const [, file = target, name = "tasks"] = /^(.+):([\w$]+)$/.exec(target) ?? [];
  if (!existsSync(file)) throw new UsageError(`cannot find the file "${file}"`);
  type Exports = Record<string, Partial<Tasks> | undefined>;
  const module = (await import(pathToFileURL(file).href)) as Exports;
  // The exports of CommonJS may be only under `default`. Its `Tasks` is another class than this build's.
  const tasks = module[name] ?? (module.default as Exports | undefined)?.[name];
  if (!tasks?.createWorker) throw new UsageError(`${file} exports no Tasks object "${name}"; give FILE:NAME`);
  if (!tasks.declarations?.size) {
    throw new UsageError(`${target} has no tasks; import the modules that declare them in ${file}`);
  }
  return tasks as Tasks;
}

/** Exits although the program's timers and sockets are open, once a pipe has taken the last output. */
function exit(status: number): void {
  process.exitCode = status;
  setTimeout(() => process.exit(), FLUSH_MS_MAX);
  process.stdout.write("", () => process.stderr.write("", () => process.exit()));
}

main().then(
  () => exit(0),
  (error: unknown) => {
    console.error("chronon-worker:", error instanceof UsageError ? error.message : error);
    exit(error instanceof UsageError ? 2 : 1);
  },
);
