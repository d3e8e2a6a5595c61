import { about, having, rows } from "../core/answers.js";
import { encode, path } from "../core/encode.js";
import type { Endpoint, Limits } from "../models.js";
import type { EndpointLimitOptions, EndpointOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Manages the endpoints to which a topic's events are pushed. */
export class Endpoints extends Resource {
  /** Changes an endpoint. Its target, and any setting that is left out, keep their values. */
  set(topic: string, name: string, options: EndpointOptions): Promise<Endpoint>;
  /** Creates or changes an endpoint for a URL or "topic:NAME". A setting that is left out keeps its value. */
  set(topic: string, name: string, target: string | URL, options?: EndpointOptions): Promise<Endpoint>;
  async set(
    topic: string,
    name: string,
    targetOrOptions: string | URL | EndpointOptions,
    furtherOptions: EndpointOptions = {},
  ): Promise<Endpoint> {
    const isTarget = typeof targetOrOptions === "string" || targetOrOptions instanceof URL;
    const options = {
      ...furtherOptions,
      ...(isTarget ? { target: String(targetOrOptions) } : targetOrOptions),
    };
    const secrets = typeof options.secrets === "string" ? [options.secrets] : options.secrets;
    const body = encode({ ...options, secrets });
    return this.transport.call({
      method: "PUT",
      path: route(topic, name),
      body,
      isOwn: about({ topic, name }),
    });
  }

  /** Returns an endpoint with its circuit breaker. */
  async get(topic: string, name: string): Promise<Endpoint> {
    return this.transport.call({ method: "GET", path: route(topic, name), isOwn: about({ topic, name }) });
  }

  /** Returns the endpoints of one topic, or of all. */
  async list(topic?: string): Promise<Endpoint[]> {
    const call = {
      method: "GET",
      isAggregate: true,
      path: topic === undefined ? path("endpoints") : route(topic),
      isOwn: rows("endpoints", about({ topic })),
    };
    return (await this.transport.call<{ endpoints: Endpoint[] }>(call)).endpoints;
  }

  /** Returns the limits of an endpoint. */
  async getLimits(topic: string, name: string): Promise<Limits> {
    return this.transport.call({
      method: "GET",
      path: route(topic, name, "limits"),
      isOwn: having("flow_rate"),
    });
  }

  /** Replaces all limits of an endpoint. One that is left out is removed. */
  async setLimits(topic: string, name: string, limits: EndpointLimitOptions): Promise<Limits> {
    return this.transport.call({
      method: "PUT",
      path: route(topic, name, "limits"),
      body: encode(limits),
      isOwn: having("flow_rate"),
    });
  }

  /** Stops the posts. The endpoint's consumer group stays. */
  async delete(topic: string, name: string): Promise<void> {
    await this.transport.send({ method: "DELETE", path: route(topic, name), doneIfRepeated: "not_found" });
  }
}

function route(topic: string, ...rest: string[]): string {
  return path("topics", topic, "endpoints", ...rest);
}
