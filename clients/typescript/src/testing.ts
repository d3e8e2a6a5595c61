/** Runs a temporary development node for tests, under any test runner. */

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";

import { Chronon } from "./client.js";
import { findPackagedProgram } from "./core/packaged.js";
import type { Span } from "./options.js";

export interface DevNodeOptions {
  /** The program. The default is `CHRONON_BINARY`, then a `chronon-bin-*` package, then the `PATH`. */
  binary?: string;
  /** Further arguments of `chronon serve`. */
  args?: readonly string[];
}

export interface DevNode extends AsyncDisposable {
  url: string;
  client: Chronon;
  /** Moves the time forward. Returns it once all that falls due has happened. */
  advance: (by: Span, options?: { patience?: Span }) => Promise<Date>;
  /** Returns the node's time. */
  now: () => Promise<Date>;
  /** Returns the node's log so far. */
  log: () => string;
  /** Stops the node and deletes its data. */
  stop: () => Promise<void>;
}

const START_MS_MAX = 60_000;

/** The nodes to clean up if the process exits before they are stopped. */
const abandoned = new Set<() => void>();

/** Starts `chronon serve --dev` on free loopback ports, and resolves once it serves. */
export async function startNode(options: DevNodeOptions = {}): Promise<DevNode> {
  const directory = mkdtempSync(join(tmpdir(), "chronon-"));
  const child = launch(directory, options);
  const closed = new Promise((resolve) => child.once("close", resolve));
  const log = () => readFileSync(join(directory, "log"), "utf8");
  const destroy = () => {
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  const stop = async () => {
    child.kill("SIGKILL");
    await closed;
    destroy();
    abandoned.delete(destroy);
    if (abandoned.size === 0) process.off("exit", destroyAbandoned);
  };
  if (abandoned.size === 0) process.on("exit", destroyAbandoned);
  abandoned.add(destroy);
  try {
    const url = `http://${await address(child, log)}`;
    const client = new Chronon({ urls: url, token: "", retryForMs: START_MS_MAX });
    // This call is retried until the node serves.
    await client.topics.list();
    const advance = (by: Span, options?: { patience?: Span }) => client.clock.advance(by, options);
    return { url, client, advance, now: () => client.clock.now(), log, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function launch(directory: string, { binary, args = [] }: DevNodeOptions): ChildProcess {
  const ports = ["--http", "--grpc", "--requests"].flatMap((flag) => [flag, "127.0.0.1:0"]);
  const serve = ["serve", "--dev", "--json", "--data-dir", join(directory, "data"), ...ports, ...args];
  // The settings of a real cluster must not reach the node.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("CHRONON_")),
  );
  const log = openSync(join(directory, "log"), "w");
  try {
    return spawn(binary ?? (process.env.CHRONON_BINARY || findPackagedProgram() || "chronon"), serve, {
      env,
      stdio: ["ignore", "pipe", log],
    });
  } finally {
    closeSync(log);
  }
}

async function address(child: ChildProcess, log: () => string): Promise<string> {
  const timer = setTimeout(() => child.kill("SIGKILL"), START_MS_MAX);
  const line = await new Promise<string | Error | undefined>((resolve) => {
    child.once("error", resolve);
    child.once("close", () => resolve(undefined));
    createInterface(child.stdout as Readable).once("line", resolve);
  });
  clearTimeout(timer);
  if (line === undefined) throw new Error(`the node did not start:\n${log()}`);
  if (typeof line !== "string") {
    const remedy = "set CHRONON_BINARY to its path, or install the file chronon-bin-*.tgz";
    throw new Error(`cannot run ${child.spawnfile}; ${remedy}`, { cause: line });
  }
  return (JSON.parse(line) as { http: string }).http;
}

function destroyAbandoned(): void {
  for (const destroy of abandoned) destroy();
}
