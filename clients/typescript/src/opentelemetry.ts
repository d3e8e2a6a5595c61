/** Traces tasks with OpenTelemetry. It needs the package `@opentelemetry/api`. */

import { context, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";

import { reasonOf } from "./consumer/failures.js";
import { PostponeError } from "./errors.js";
import type { Tasks } from "./tasks/registry.js";

/** Passes the caller's trace in the meta of each call, and makes each run a span of that trace. */
export function traceTasks(tasks: Tasks): void {
  const tracer = trace.getTracer("chronon-client");
  tasks.onEnqueue(({ meta }) => propagation.inject(context.active(), meta));
  tasks.aroundRun(({ task, delivery }, next) => {
    const attributes = {
      "messaging.system": "chronon",
      "messaging.operation.type": "process",
      "messaging.destination.name": delivery.topic,
      "messaging.message.id": delivery.id,
      "chronon.task": task,
      "chronon.attempt": delivery.attempt,
    };
    const parent = propagation.extract(ROOT_CONTEXT, delivery.meta);
    return tracer.startActiveSpan(
      `run ${task}`,
      { kind: SpanKind.CONSUMER, attributes },
      parent,
      async (span) => {
        try {
          await next();
        } catch (error) {
          if (!(error instanceof PostponeError)) {
            span.recordException(error instanceof Error ? error : reasonOf(error));
            span.setStatus({ code: SpanStatusCode.ERROR, message: reasonOf(error) });
          }
          throw error;
        } finally {
          span.end();
        }
      },
    );
  });
}
