import { about, having, rows } from "../core/answers.js";
import { encode, path } from "../core/encode.js";
import type { Group, GroupTasks, GroupWorker, Limits } from "../models.js";
import type { GroupChanges, GroupLimitOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Manages consumer groups. `consume` creates them. */
export class Groups extends Resource {
  /** Returns a group with its options and its lag. */
  async get(topic: string, name: string): Promise<Group> {
    const isOwn = about({ topic, name });
    return this.transport.call({ method: "GET", path: route(topic, name), isOwn, isAggregate: true });
  }

  /** Returns the groups of a topic. */
  async list(topic: string): Promise<Group[]> {
    const call = { method: "GET", path: route(topic), isOwn: rows("groups", about({ topic })) };
    return this.transport.list(call, "groups");
  }

  /** Changes the given options, and keeps the others. */
  async update(topic: string, name: string, changes: GroupChanges): Promise<void> {
    await this.transport.send({ method: "PATCH", path: route(topic, name), body: encode(changes) });
  }

  /** Returns the limits of a group. */
  async getLimits(topic: string, name: string): Promise<Limits> {
    return this.transport.call({
      method: "GET",
      path: route(topic, name, "limits"),
      isOwn: having("flow_rate"),
    });
  }

  /** Replaces all limits of a group. One that is left out is removed. */
  async setLimits(topic: string, name: string, limits: GroupLimitOptions): Promise<Limits> {
    return this.transport.call({
      method: "PUT",
      path: route(topic, name, "limits"),
      body: encode(limits),
      isOwn: having("flow_rate"),
    });
  }

  /** Returns the members of a group that have given a name. */
  async workers(topic: string, name: string): Promise<GroupWorker[]> {
    const call = {
      method: "GET",
      path: route(topic, name, "workers"),
      isOwn: rows("workers", having("name")),
    };
    return this.transport.list(call, "workers");
  }

  /** Returns the attempts and the run times of a group's tasks. */
  async tasks(topic: string, name: string): Promise<GroupTasks> {
    return this.transport.call({ method: "GET", path: route(topic, name, "tasks"), isOwn: having("tasks") });
  }

  /** Stops the deliveries to a group. An endpoint is paused through its `group`. */
  async pause(topic: string, name: string): Promise<void> {
    await this.transport.send({ method: "POST", path: route(topic, name, "pause") });
  }

  /** Ends a pause. */
  async resume(topic: string, name: string): Promise<void> {
    await this.transport.send({ method: "POST", path: route(topic, name, "resume") });
  }

  /** Deletes a group and its dead letters. A group with members needs `force`. */
  async delete(topic: string, name: string, options: { force?: boolean } = {}): Promise<void> {
    const query = encode(options);
    await this.transport.send({
      method: "DELETE",
      path: route(topic, name),
      query,
      doneIfRepeated: "not_found",
    });
  }
}

function route(topic: string, ...rest: string[]): string {
  return path("topics", topic, "groups", ...rest);
}
