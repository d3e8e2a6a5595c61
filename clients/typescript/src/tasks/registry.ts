/** Declares the tasks of one topic. */

import { inspect } from "node:util";

import { Chronon } from "../client.js";
import type { ConsumeOptions } from "../consumer/consumer.js";
import { encode } from "../core/encode.js";
import type { GroupChanges, Span } from "../options.js";
import { checkOptions } from "./arguments.js";
import { checkName } from "./envelope.js";
import { JOB_OPTIONS, parseArguments, Task, type TaskHandler, type TaskOptions } from "./task.js";
import { type Declaration, TaskWorker } from "./worker.js";

export interface TasksOptions {
  /** The default is `new Chronon()`. */
  client?: Chronon;
  /** The attempts before a call becomes a dead letter. The default is 10, and 0 means no limit. */
  maxAttempts?: number;
  /** The wait after the first failure, 5 s by default. It doubles up to `maxBackoff`, 1 h by default. */
  backoff?: Span;
  maxBackoff?: Span;
  /** The time after which an attempt fails, if its worker has died. The default is 30 s. */
  lease?: Span;
}

/** The tasks of one topic. Each worker of the topic should have all of them. */
export class Tasks {
  /** A test may replace it. */
  client: Chronon;
  /** @internal */
  readonly declarations = new Map<string, Declaration>();
  private readonly settings: GroupChanges;

  constructor(
    readonly topic = "tasks",
    options: TasksOptions = {},
  ) {
    if (typeof topic !== "string" || topic === "" || topic.endsWith("*")) {
      throw new TypeError(`${inspect(topic)} must be the name of one topic, such as "tasks"`);
    }
    checkOptions("Tasks", options, ["client", "maxAttempts", "backoff", "maxBackoff", "lease"]);
    const { maxAttempts = 10, backoff = "5s", maxBackoff = "1h", lease = "30s" } = options;
    this.settings = { maxAttempts, backoff, maxBackoff, lease };
    // A bad span is refused here, and not first by a worker.
    encode(this.settings);
    this.client = options.client ?? new Chronon();
  }

  /** Declares a function, sync or async, as a task. It takes one object of JSON values, or nothing. */
  task<A extends object | void = void, R = unknown>(
    name: string,
    handler: TaskHandler<A, R>,
    options: TaskOptions<A> = {},
  ): Task<A, Awaited<R>> {
    checkName(name);
    checkOptions("task", options, ["cron", "zone", "overlap", "parse", ...JOB_OPTIONS]);
    if (typeof handler !== "function")
      throw new TypeError(`the handler of task "${name}" must be a function`);
    if (this.declarations.has(name)) {
      throw new TypeError(`topic "${this.topic}" already has a task "${name}"; give another name`);
    }
    const { cron, zone, overlap, parse, ...job } = options;
    // A bad span is refused here, and not first by a call.
    encode(job);
    if (cron !== undefined) {
      parseArguments(name, parse, {});
    } else if (zone !== undefined || overlap !== undefined) {
      throw new TypeError(`task "${name}": ${zone === undefined ? "overlap" : "zone"} needs cron`);
    }
    const schedule = cron === undefined ? undefined : { cron, zone, overlap, ...job };
    this.declarations.set(name, { handler: handler as TaskHandler<unknown>, parse, schedule });
    return new Task(this, name, parse, job);
  }

  /**
   * For tests: starts as a worker does, runs the calls that are due, and returns their number. Failures
   * are recorded as by a worker, and then the first one is thrown.
   */
  async drain(): Promise<number> {
    const failures: unknown[] = [];
    const onError = (error: unknown) => {
      if (failures.length === 0) failures.push(error);
    };
    const callCount = await this.createWorker({ untilIdle: true, onError }).run(1);
    if (failures.length > 0) throw failures[0];
    return callCount;
  }

  /** @internal */
  createWorker(options: Pick<ConsumeOptions, "untilIdle" | "onError"> = {}): TaskWorker {
    return new TaskWorker(this.client, this.topic, this.declarations, this.settings, options);
  }
}
