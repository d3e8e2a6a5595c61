/** Client for Chronon, a replicated database of scheduled events. */

export { Chronon } from "./client.js";
export type { ConsumeOptions, Consumer, Handler } from "./consumer/consumer.js";
export type { AckOptions, Delivery, FailOptions } from "./consumer/delivery.js";
export type { ClientOptions } from "./core/transport.js";
export * from "./errors.js";
export { ExactNumber } from "./exact-number.js";
export type * from "./models.js";
export type * from "./options.js";
export { isPartial } from "./partial.js";
export type { Tail, TailOptions } from "./tail.js";
export type { Call, ResultOptions } from "./tasks/call.js";
export type { EnqueueHook, OutgoingCall, RunHook, TaskHandler, TaskRun } from "./tasks/declarations.js";
export type { CallOptions, NewCall, StepOptions, TaskOptions } from "./tasks/options.js";
export { Tasks, type TasksOptions } from "./tasks/registry.js";
export type { Schema } from "./tasks/schema.js";
export type { StepOutcome } from "./tasks/steps.js";
export type { PreparedCall, Task } from "./tasks/task.js";
export type { Plain } from "./tasks/values.js";
export type { Transaction } from "./transaction.js";
export * from "./webhooks.js";
