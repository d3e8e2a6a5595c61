/** Runs a worker as the job of a process, and stops it on a signal within a deadline. */

import type { TaskWorker } from "./worker.js";

type Phase = "running" | "finishing" | "settling";

/** The time for releases and acknowledgements after the deadline. */
const SETTLEMENT_MS_MAX = 5000;
/** A wrapper such as npm passes on a signal that the whole process group has got. */
const REPEAT_MS_MAX = 1000;

/** Resolves once all calls are settled. The caller must then exit, because abandoned ones go on. */
export function supervise(worker: TaskWorker, concurrency: number, graceSeconds: number): Promise<unknown> {
  return new Promise((resolve, reject) => {
    let phase: Phase = "running";
    let timer: ReturnType<typeof setTimeout> | undefined;
    let lastSignalMs = -Infinity;
    const advance = () => {
      clearTimeout(timer);
      switch (phase) {
        case "running":
          phase = "finishing";
          worker.stop();
          console.error(`chronon: stopping; running calls have ${graceSeconds} s to finish`);
          timer = setTimeout(advance, graceSeconds * 1000);
          break;
        case "finishing":
          phase = "settling";
          console.error("chronon: giving back the calls that have not finished");
          worker.abandon();
          timer = setTimeout(advance, SETTLEMENT_MS_MAX);
          break;
        case "settling":
          reject(new Error("exiting before all calls are settled; they come again when their leases end"));
      }
    };
    const onSignal = () => {
      if (performance.now() < lastSignalMs + REPEAT_MS_MAX) return;
      lastSignalMs = performance.now();
      advance();
    };
    process.on("SIGTERM", onSignal).on("SIGINT", onSignal);
    worker.onFailure = () => {
      if (phase === "running") advance();
    };
    worker.run(concurrency).then(resolve, reject);
  });
}
