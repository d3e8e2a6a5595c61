import { about, having, rows } from "../core/answers.js";
import { encode, path } from "../core/encode.js";
import type { Topic, TopicSettings } from "../models.js";
import type { TopicOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Manages topics. */
export class Topics extends Resource {
  /** Creates a topic, unless it exists. It is an error if it exists with other settings. */
  async create(name: string, options: TopicOptions = {}): Promise<TopicSettings> {
    return this.transport.call({
      method: "PUT",
      path: path("topics", name),
      body: encode(options),
      isOwn: about({ name }),
    });
  }

  /** Changes the given settings, and keeps the others. */
  async update(name: string, options: Omit<TopicOptions, "partitions">): Promise<TopicSettings> {
    return this.transport.call({
      method: "PATCH",
      path: path("topics", name),
      body: encode(options),
      isOwn: about({ name }),
    });
  }

  /** Returns a topic with its settings and counters. */
  async get(name: string): Promise<Topic> {
    const call = { method: "GET", path: path("topics", name), isOwn: about({ name }), isAggregate: true };
    return this.transport.call(call);
  }

  /** Returns the topics that the caller may see. */
  async list(): Promise<Topic[]> {
    const call = { method: "GET", path: path("topics"), isOwn: rows("topics", having("name")) };
    return this.transport.list(call, "topics");
  }

  /** Stops all deliveries and webhooks. The topic still accepts events. */
  async pause(name: string): Promise<void> {
    await this.transport.send({ method: "POST", path: path("topics", name, "pause") });
  }

  /** Ends a pause. */
  async resume(name: string): Promise<void> {
    await this.transport.send({ method: "POST", path: path("topics", name, "resume") });
  }

  /** Deletes a topic with its events, schedules, groups and endpoints. */
  async delete(name: string): Promise<void> {
    const query = { confirm: name };
    await this.transport.send({
      method: "DELETE",
      path: path("topics", name),
      query,
      doneIfRepeated: "not_found",
    });
  }
}
