/** Declares the tasks of one topic. */

import { inspect } from "node:util";

import { Chronon } from "../client.js";
import type { Delivery } from "../consumer/delivery.js";
import { logError } from "../consumer/failures.js";
import { encode } from "../core/encode.js";
import { spanMs } from "../core/spans.js";
import type { GroupChanges, Span } from "../options.js";
import type { Call } from "./call.js";
import type { Declarations, EnqueueHook, RunHook, TaskHandler } from "./declarations.js";
import { checkName } from "./envelope.js";
import { checkOptions, TASK_OPTIONS, type TaskOptions } from "./options.js";
import { termsOf } from "./policy.js";
import { checkFit, checkSchema, type Schema, schemaOf } from "./schema.js";
import { readParts, readPrevious, sendChain, sendFanOut, type StepOutcome } from "./steps.js";
import { type PreparedCall, Task } from "./task.js";
import type { Plain } from "./values.js";
import { TaskWorker, type WorkerOptions } from "./worker.js";

/** The client and the settings of a topic's tasks. */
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

/** The longest real time that a node's clock waits for one call. */
const PATIENCE = "10m";

/** The tasks of one topic. Each worker of the topic should have all of them. */
export class Tasks {
  /** A test may replace it. */
  client: Chronon;
  /** @internal */
  readonly declarations: Declarations = { tasks: new Map(), enqueueHooks: [], runHooks: [] };
  private readonly settings: Required<GroupChanges>;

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
    // A bad value is refused here, and not first by a worker.
    spanMs("lease", lease);
    termsOf(this.settings);
    this.client = options.client ?? new Chronon();
  }

  /** Declares a task whose result is checked in the worker, and converted for the caller. */
  task<A extends object | void = void, I = A, R = unknown, O = R>(
    name: string,
    handler: TaskHandler<A, NoInfer<R> | PromiseLike<NoInfer<R>>>,
    options: TaskOptions<A, I> & { result: Schema<R, O> },
  ): Task<I, O>;
  /** Declares a function, sync or async, as a task. It takes one object of arguments, or nothing. */
  task<A extends object | void = void, R = unknown, I = A>(
    name: string,
    handler: TaskHandler<A, R>,
    options?: TaskOptions<A, I>,
  ): Task<I, Plain<Awaited<R>>>;
  task(
    name: string,
    handler: TaskHandler<unknown>,
    options: TaskOptions<unknown> & { result?: Schema } = {},
  ): Task<unknown> {
    checkName(name);
    checkOptions("task", options, TASK_OPTIONS);
    checkFunction(`the handler of task "${name}"`, handler);
    if (this.declarations.tasks.has(name)) {
      throw new TypeError(`topic "${this.topic}" already has a task "${name}"; give another name`);
    }
    const { cron, zone, overlap, parse, args: schema, result, ...job } = options;
    if (parse && schema) throw new TypeError(`task "${name}": give either args or parse`);
    checkSchema(`task "${name}": args`, schema);
    checkSchema(`task "${name}": result`, result);
    const args = parse ? schemaOf(parse) : schema;
    if (cron !== undefined) {
      const fit = checkFit(args, {}, `task "${name}": cron gives no arguments, which do not fit`);
      // A declaration cannot wait for an asynchronous schema.
      void fit?.catch((error: unknown) => logError("chronon:", error));
    } else if (zone !== undefined || overlap !== undefined) {
      throw new TypeError(`task "${name}": ${zone === undefined ? "overlap" : "zone"} needs cron`);
    }
    const schedule = cron === undefined ? undefined : { cron, zone, overlap, ...job };
    const declaration = { name, handler, args, result, job, terms: termsOf(job), schedule };
    this.declarations.tasks.set(name, declaration);
    return new Task(this, declaration);
  }

  /** Stores up to 10,000 calls, and a final one that runs once all have ended. Returns that one. */
  async fanOut<R>(
    parts: Iterable<PreparedCall>,
    options: { then: PreparedCall<R>; id?: string },
  ): Promise<Call<R>> {
    checkOptions("fanOut", options ?? {}, ["then", "id"]);
    return sendFanOut(this, parts, options?.then, options?.id);
  }

  /** Stores up to 1,000 calls, of which each runs once the one before has succeeded. Returns the last. */
  async chain<R>(
    steps: readonly [...PreparedCall[], PreparedCall<R>] | PreparedCall[],
    options: { id?: string } = {},
  ): Promise<Call<R>> {
    checkOptions("chain", options, ["id"]);
    return sendChain(this, steps, options.id);
  }

  /** In the final step of a fan-out, returns the outcomes of its parts. Give their task to have typed results. */
  async parts<A, R = unknown>(delivery: Delivery, task?: Task<A, R>): Promise<StepOutcome<R>[]> {
    return (await readParts(this.client, delivery, task?.declaration.result)) as StepOutcome<R>[];
  }

  /** In a step of a chain, returns the outcome of the step before. Give its task to have a typed result. */
  async previous<A, R = unknown>(delivery: Delivery, task?: Task<A, R>): Promise<StepOutcome<R>> {
    return (await readPrevious(this.client, delivery, task?.declaration.result)) as StepOutcome<R>;
  }

  /** Adds a hook that may change the meta of each call before it is sent. */
  onEnqueue(hook: EnqueueHook): void {
    checkFunction("the hook", hook);
    this.declarations.enqueueHooks.push(hook);
  }

  /** Adds a hook that wraps each run. The first one is the outermost. */
  aroundRun(hook: RunHook): void {
    checkFunction("the hook", hook);
    this.declarations.runHooks.push(hook);
  }

  /**
   * For tests: starts as a worker does, runs the calls that are due, and returns their number. Failures
   * are recorded as by a worker, and then the first one is thrown.
   */
  async drain(): Promise<number> {
    return withFirstFailure((options) => this.createWorker(options).drain());
  }

  /** For tests: moves the time of a `--dev` node forward, and runs each call when it is due, as `drain` does. */
  async advance(by: Span): Promise<number> {
    encode({ advance: by });
    return withFirstFailure(async (options) => {
      // The clock must not move before the calls that are due now have run.
      const countBefore = await this.createWorker(options).drain();
      const worker = this.createWorker(options);
      const running = worker.run(1);
      try {
        await Promise.race([worker.joined, running]);
        await Promise.race([this.client.clock.advance(by, { patience: PATIENCE }), running]);
      } finally {
        worker.stop();
        await running;
      }
      return countBefore + (await running) + (await this.createWorker(options).drain());
    });
  }

  /** @internal */
  createWorker(options: WorkerOptions = {}): TaskWorker {
    const { client, topic, declarations, settings } = this;
    return new TaskWorker({ client, topic, declarations, settings }, options);
  }
}

async function withFirstFailure(run: (options: WorkerOptions) => Promise<number>): Promise<number> {
  const failures: unknown[] = [];
  const onError = (error: unknown) => {
    if (failures.length === 0) failures.push(error);
  };
  const callCount = await run({ onError });
  if (failures.length > 0) throw failures[0];
  return callCount;
}

function checkFunction(subject: string, value: unknown): void {
  if (typeof value !== "function") throw new TypeError(`${subject} must be a function`);
}
