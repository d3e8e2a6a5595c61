/** Declares the tasks of one topic. */

import { inspect } from "node:util";

import { Chronon } from "../client.js";
import type { ConsumeOptions } from "../consumer/consumer.js";
import { encode } from "../core/encode.js";
import type { GroupChanges, Span } from "../options.js";
import { checkName } from "./envelope.js";
import { checkOptions, parseArguments, Task, type TaskHandler, type TaskOptions } from "./task.js";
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
  task<A extends object | void = void>(
    name: string,
    handler: TaskHandler<A>,
    options: TaskOptions<A> = {},
  ): Task<A> {
    checkName(name);
    checkOptions("task", options, ["cron", "zone", "parse"]);
    if (typeof handler !== "function")
      throw new TypeError(`the handler of task "${name}" must be a function`);
    if (this.declarations.has(name)) {
      throw new TypeError(`topic "${this.topic}" already has a task "${name}"; give another name`);
    }
    if (options.cron !== undefined) parseArguments(name, options.parse, {});
    else if (options.zone !== undefined) throw new TypeError(`task "${name}": zone needs cron`);
    this.declarations.set(name, { ...options, handler: handler as TaskHandler<unknown> });
    return new Task(this, name, options.parse);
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
