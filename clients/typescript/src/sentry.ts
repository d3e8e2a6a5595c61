/** Reports the failures of tasks to Sentry. */

import { LeaseLostError, PostponeError } from "./errors.js";
import type { Tasks } from "./tasks/registry.js";

/** The module of a Sentry SDK, such as `@sentry/node`. The program passes its own, which it has initialized. */
export interface SentrySdk {
  withIsolationScope: (
    callback: (scope: { setTags: (tags: Record<string, string>) => unknown }) => unknown,
  ) => unknown;
  captureException: (error: unknown) => unknown;
}

/** Gives each run a scope with tags that name it, and captures its failure. Arguments are not sent. */
export function reportToSentry(tasks: Tasks, sentry: SentrySdk): void {
  tasks.aroundRun(({ task, delivery }, next) =>
    sentry.withIsolationScope(async (scope) => {
      scope.setTags({
        "chronon.topic": delivery.topic,
        "chronon.task": task,
        "chronon.call": delivery.id,
        "chronon.attempt": String(delivery.attempt),
      });
      try {
        await next();
      } catch (error) {
        const loss: unknown = delivery.signal.reason;
        const isCancelled = loss instanceof LeaseLostError && loss.cancelled === true;
        if (!isCancelled && !(error instanceof PostponeError)) sentry.captureException(error);
        throw error;
      }
    }),
  );
}
