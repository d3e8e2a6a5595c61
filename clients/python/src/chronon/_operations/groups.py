"""Manages consumer groups. `consume` creates them."""

from collections.abc import Mapping

from .._core.answers import about, rows
from .._core.decoding import decode, decode_list
from .._core.requests import Operation, Request
from .._core.values import Fields, Span, Time, path, present, span, time
from ..errors import NotFoundError
from ..models import Group


def get(topic: str, name: str) -> Operation[Group]:
    """Returns a group with its options and its lag."""
    answer = yield Request(
        "GET", path("topics", topic, "groups", name), is_own=about(topic=topic, name=name), is_aggregate=True
    )
    return decode(Group, answer)


def list_groups(topic: str) -> Operation[list[Group]]:
    """Returns the groups of a topic."""
    answer = yield Request(
        "GET", path("topics", topic, "groups"), is_own=rows("groups", about(topic=topic)), is_aggregate=True
    )
    return decode_list(Group, answer, "groups")


def ensure(topic: str, name: str, options: Fields) -> Operation[None]:
    """Creates a group, unless it exists. It is an error if it exists with other options."""
    yield Request("PUT", path("topics", topic, "groups", name), options)


def update(
    topic: str,
    name: str,
    *,
    lease: Span | None = None,
    max_attempts: int | None = None,
    backoff: Span | None = None,
    max_backoff: Span | None = None,
) -> Operation[None]:
    """Changes the given options, and keeps the others."""
    body = group_options(lease=lease, max_attempts=max_attempts, backoff=backoff, max_backoff=max_backoff)
    yield Request("PATCH", path("topics", topic, "groups", name), body)


def pause(topic: str, name: str) -> Operation[None]:
    """Stops the deliveries to a group. An endpoint is paused through its `group`."""
    yield Request("POST", path("topics", topic, "groups", name, "pause"))


def resume(topic: str, name: str) -> Operation[None]:
    """Ends a pause."""
    yield Request("POST", path("topics", topic, "groups", name, "resume"))


def delete(topic: str, name: str, *, force: bool = False) -> Operation[None]:
    """Deletes a group and its dead letters. A group with members needs `force`."""
    route = path("topics", topic, "groups", name)
    yield Request("DELETE", route, query={"force": force}, done_if_repeated=NotFoundError)


def group_options(
    *,
    start: Time | None = None,
    lease: Span | None = None,
    max_attempts: int | None = None,
    backoff: Span | None = None,
    max_backoff: Span | None = None,
    ordered: bool | None = None,
    filter: Mapping[str, str] | None = None,
) -> Fields:
    return present(
        {
            "from": time("start", start),
            "lease": span("lease", lease),
            "max_attempts": max_attempts,
            "backoff": span("backoff", backoff),
            "max_backoff": span("max_backoff", max_backoff),
            "ordered": ordered,
            "filter": filter,
        }
    )
