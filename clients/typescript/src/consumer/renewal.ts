/** The request that renews leases. */

import { having, resultsOf } from "../core/answers.js";
import { path } from "../core/encode.js";
import type { Problem } from "../core/problems.js";
import type { Call } from "../core/transport.js";

export interface RenewalResult {
  problem?: Problem | null;
  lease_ms?: number | null;
}

export const RENEWALS_PER_LEASE = 3;
const TIMEOUT_MS_MIN = 1000;

export function renewalCall(deliveryIds: string[], periodMs: number): Call {
  return {
    method: "POST",
    path: path("settlements"),
    body: { settlements: deliveryIds.map((id) => ({ action: "renew", delivery_id: id })) },
    // Leave a frozen node while there is time to renew on another.
    timeoutMsMax: Math.max(TIMEOUT_MS_MIN, periodMs),
    retryForMsMax: periodMs,
    awaitsToken: true,
    isOwn: resultsOf(deliveryIds.map(() => having("ok"))),
  };
}
