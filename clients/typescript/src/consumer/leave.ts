/** Has a node send no more on a subscription. The stream then ends once its deliveries are settled. */

import { sleep } from "../core/timers.js";
import type { Transport } from "../core/transport.js";
import { ChrononError } from "../errors.js";

/** Only the node that has the stream knows the subscription. */
export interface SubscriptionAddress {
  url: string;
  path: string;
}

export const LEAVE_MS_MAX = 2000;
const RETRY_PAUSE_MS = 10;

/** Asks again soon, whatever a node advises, because a load balancer may pass the request to another. */
export async function leave(
  transport: Transport,
  address: SubscriptionAddress,
  isOpen: () => boolean,
): Promise<void> {
  const deadline = performance.now() + LEAVE_MS_MAX;
  while (isOpen()) {
    try {
      await transport.send({ method: "DELETE", ...address, timeoutMsMax: LEAVE_MS_MAX, retryForMsMax: 0 });
      return;
    } catch (error) {
      const isTransient = error instanceof ChrononError && error.retry !== "never";
      if (isOpen() && (!isTransient || performance.now() >= deadline)) throw error;
    }
    await sleep(RETRY_PAUSE_MS);
  }
}
