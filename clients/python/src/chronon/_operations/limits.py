"""Reads and sets the limits of consumer groups and endpoints, and lists their workers."""

from collections.abc import Mapping
from typing import TypedDict, Unpack

from .._core.answers import having, rows
from .._core.decoding import decode, decode_list
from .._core.requests import Operation, Request
from .._core.values import Fields, Span, path, present, span
from ..models import GroupTasks, GroupWorker, Limits


class NamedLimitOptions(TypedDict, total=False):
    concurrency: int
    rate: str


class EndpointLimitOptions(TypedDict, total=False):
    concurrency: int
    """The deliveries that are open at once."""
    rate: str
    """The deliveries in a period, such as "10/1m"."""
    flow_concurrency: int
    flow_rate: str
    backoff_jitter: int
    """The percentage by which each backoff may be shortened."""
    failure_topic: str
    """The topic that gets a notice of each dead letter."""


class GroupLimitOptions(EndpointLimitOptions, total=False):
    timeout: Span
    """The time after which an attempt fails, whatever its renewals."""
    max_lost_leases: int
    """The leases that an event may lose. They then use no attempt."""
    tasks: Mapping[str, NamedLimitOptions]
    """The limits of up to 100 tasks, by name."""
    flows: Mapping[str, NamedLimitOptions]
    """The limits of up to 1,000 flows, in place of `flow_concurrency` and `flow_rate`."""


def of_group(topic: str, name: str) -> Operation[Limits]:
    """Returns the limits of a group."""
    return _request("GET", topic, "groups", name)


def set_of_group(topic: str, name: str, **limits: Unpack[GroupLimitOptions]) -> Operation[Limits]:
    """Replaces all limits of a group. One that is left out is removed."""
    body = present({**limits, "timeout": span("timeout", limits.get("timeout"))})
    return _request("PUT", topic, "groups", name, body)


def of_endpoint(topic: str, name: str) -> Operation[Limits]:
    """Returns the limits of an endpoint."""
    return _request("GET", topic, "endpoints", name)


def set_of_endpoint(topic: str, name: str, **limits: Unpack[EndpointLimitOptions]) -> Operation[Limits]:
    """Replaces all limits of an endpoint. One that is left out is removed."""
    return _request("PUT", topic, "endpoints", name, present(dict(limits)))


def workers(topic: str, name: str) -> Operation[list[GroupWorker]]:
    """Returns the members of a group that have given a name."""
    route = path("topics", topic, "groups", name, "workers")
    answer = yield Request("GET", route, is_own=rows("workers", having("name")), is_aggregate=True)
    return decode_list(GroupWorker, answer, "workers")


def tasks(topic: str, name: str) -> Operation[GroupTasks]:
    """Returns the run times and the failures of a group, by task."""
    route = path("topics", topic, "groups", name, "tasks")
    answer = yield Request("GET", route, is_own=having("tasks"), is_aggregate=True)
    return decode(GroupTasks, answer)


def declare_tasks(topic: str, name: str, tasks: list[Fields]) -> Operation[None]:
    """Replaces the priorities and flows that a group gives to the calls of its tasks."""
    yield Request("PUT", path("topics", topic, "groups", name, "tasks"), {"tasks": tasks})


def _request(method: str, topic: str, kind: str, name: str, body: Fields | None = None) -> Operation[Limits]:
    route = path("topics", topic, kind, name, "limits")
    answer = yield Request(method, route, body, is_own=having("flow_rate"))
    return decode(Limits, answer)
