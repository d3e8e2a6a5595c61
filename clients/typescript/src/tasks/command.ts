#!/usr/bin/env node
/** The command `chronon-worker`. */

import { parseArgs } from "node:util";

import { CONCURRENCY_MAX } from "../consumer/holder.js";
import { serveHealth } from "./health.js";
import { ProcessPool } from "./processes.js";
import { exit, loadTasks, UsageError } from "./program.js";
import { supervise } from "./shutdown.js";
import { containStrays } from "./strays.js";

const USAGE = `usage: chronon-worker FILE[:NAME] [OPTIONS]

Runs tasks until SIGTERM or SIGINT.

  FILE[:NAME]         the module that exports the Tasks object (default NAME: tasks)
  --concurrency N     calls at once (default: 1)
  --processes         run each call in a child process, which is killed 2 s after a timeout or a cancel
  --grace-seconds N   the time after a signal at which unfinished calls go back (default: 20)
  --health-port N     serve GET /health on this port
  --health-host HOST  the address of that port (default: 127.0.0.1)`;
const GRACE_SECONDS_MAX = 86_400;
const PROCESSES_MAX = 256;
const PORT_MAX = 65_535;

async function main(): Promise<void> {
  const { values, positionals } = readCommandLine();
  if (values.help) return console.log(USAGE);
  const [target] = positionals;
  if (target === undefined || positionals.length > 1) throw new UsageError(`give one file\n${USAGE}`);
  const concurrencyMax = values.processes ? PROCESSES_MAX : CONCURRENCY_MAX;
  const concurrency = readCount("--concurrency", values.concurrency, concurrencyMax);
  const graceSeconds = readNumber("--grace-seconds", values["grace-seconds"], 0, GRACE_SECONDS_MAX);
  const probe = readProbe(values["health-host"], values["health-port"]);
  const tasks = await loadTasks(target);
  const pool = values.processes ? new ProcessPool(target) : undefined;
  const worker = tasks.createWorker({ runner: pool, mayKillProcess: !pool });
  containStrays((error) => worker.fail(error));
  if (probe) {
    await serveHealth(worker, probe.host, probe.port).catch((cause: Error) => {
      throw new UsageError(`cannot serve --health-port ${probe.port}: ${cause.message}`, { cause });
    });
  }
  await pool?.start(concurrency, (error) => worker.fail(error));
  const names = [...tasks.declarations.tasks.keys()].join(", ");
  console.error(`chronon: running the tasks of topic "${tasks.topic}": ${names}`);
  await supervise(worker, concurrency, graceSeconds);
}

function readCommandLine() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        concurrency: { type: "string", default: "1" },
        processes: { type: "boolean" },
        "grace-seconds": { type: "string", default: "20" },
        "health-port": { type: "string" },
        "health-host": { type: "string" },
        help: { type: "boolean", short: "h" },
      },
    });
  } catch (cause) {
    throw new UsageError(`${(cause as Error).message}\n${USAGE}`, { cause });
  }
}

function readProbe(
  host: string | undefined,
  port: string | undefined,
): { host: string; port: number } | undefined {
  if (host === "") throw new UsageError("--health-host must not be empty; 0.0.0.0 means all addresses");
  if (port !== undefined)
    return { host: host ?? "127.0.0.1", port: readCount("--health-port", port, PORT_MAX) };
  if (host !== undefined) throw new UsageError("--health-host needs --health-port");
  return undefined;
}

function readCount(flag: string, text: string, max: number): number {
  const value = readNumber(flag, text, 1, max);
  if (!Number.isInteger(value)) throw new UsageError(`${flag} ${text} must be a whole number`);
  return value;
}

function readNumber(flag: string, text: string, min: number, max: number): number {
  const value = text.trim() === "" ? NaN : Number(text);
  if (!(value >= min && value <= max)) throw new UsageError(`${flag} ${text} must be from ${min} to ${max}`);
  return value;
}

main().then(
  () => exit(0),
  (error: unknown) => {
    console.error("chronon-worker:", error instanceof UsageError ? error.message : error);
    exit(error instanceof UsageError ? 2 : 1);
  },
);
