import { encode, path } from "../core/encode.js";
import type { Endpoint } from "../models.js";
import type { EndpointOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Manages the endpoints to which a topic's events are pushed. */
export class Endpoints extends Resource {
  /** Creates or changes an endpoint for a URL or "topic:NAME". A setting that is left out keeps its value. */
  async set(
    topic: string,
    name: string,
    target: string | URL,
    options: EndpointOptions = {},
  ): Promise<Endpoint> {
    const secrets = typeof options.secrets === "string" ? [options.secrets] : options.secrets;
    const body = encode({ ...options, secrets, target: String(target) });
    return this.transport.call({ method: "PUT", path: route(topic, name), body });
  }

  /** Returns an endpoint with its circuit breaker. */
  async get(topic: string, name: string): Promise<Endpoint> {
    return this.transport.call({ method: "GET", path: route(topic, name) });
  }

  /** Returns the endpoints of one topic, or of all. */
  async list(topic?: string): Promise<Endpoint[]> {
    const call = { method: "GET", path: topic === undefined ? path("endpoints") : route(topic) };
    return (await this.transport.call<{ endpoints: Endpoint[] }>(call)).endpoints;
  }

  /** Stops the posts. The endpoint's consumer group stays. */
  async delete(topic: string, name: string): Promise<void> {
    await this.transport.send({ method: "DELETE", path: route(topic, name), doneIfRepeated: "not_found" });
  }
}

function route(topic: string, ...rest: string[]): string {
  return path("topics", topic, "endpoints", ...rest);
}
