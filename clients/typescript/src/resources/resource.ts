import type { Transport } from "../core/transport.js";

/** A family of calls of the client. */
export class Resource {
  constructor(protected readonly transport: Transport) {}
}
