"""Manages topics."""

from typing import TypedDict, TypeVar, Unpack

from .._core.answers import about, having, rows
from .._core.decoding import decode, decode_list
from .._core.requests import Operation, Request, drive
from .._core.values import Fields, Span, path, present, span
from ..errors import NotFoundError, PermissionDeniedError
from ..models import Topic, TopicSettings

T = TypeVar("T")


class TopicOptions(TypedDict, total=False):
    """The settings of a topic. Limits apply to each partition."""

    partitions: int
    dedup_window: Span
    strict: bool
    retain_age: Span
    retain_bytes: int
    expire_unsettled: bool
    max_payload_bytes: int
    max_pending: int
    max_retained: int
    max_dedup_ids: int
    max_dead_letters: int


def create(name: str, **options: Unpack[TopicOptions]) -> Operation[TopicSettings]:
    """Creates a topic, unless it exists. It is an error if it exists with other settings."""
    answer = yield Request("PUT", path("topics", name), _body(options), is_own=about(name=name))
    return decode(TopicSettings, answer)


def update(name: str, **options: Unpack[TopicOptions]) -> Operation[TopicSettings]:
    """Changes the given settings, and keeps the others."""
    answer = yield Request("PATCH", path("topics", name), _body(options), is_own=about(name=name))
    return decode(TopicSettings, answer)


def get(name: str) -> Operation[Topic]:
    """Returns a topic with its settings and counters."""
    answer = yield Request("GET", path("topics", name), is_own=about(name=name), is_aggregate=True)
    return decode(Topic, answer)


def list_topics() -> Operation[list[Topic]]:
    """Returns the topics that the caller may see."""
    answer = yield Request("GET", path("topics"), is_own=rows("topics", having("name")), is_aggregate=True)
    return decode_list(Topic, answer, "topics")


def pause(name: str) -> Operation[None]:
    """Stops all deliveries and webhooks. The topic still accepts events."""
    yield Request("POST", path("topics", name, "pause"))


def resume(name: str) -> Operation[None]:
    """Ends a pause."""
    yield Request("POST", path("topics", name, "resume"))


def delete(name: str) -> Operation[None]:
    """Deletes a topic with its events, schedules, groups and endpoints."""
    yield Request("DELETE", path("topics", name), query={"confirm": name}, done_if_repeated=NotFoundError)


def creating(topic: str, operation: Operation[T]) -> Operation[T]:
    """Runs an operation that writes to a topic. Creates the topic if it is missing, and the caller may."""
    return drive(operation, lambda request: _send_creating(topic, request))


def _send_creating(topic: str, request: Request) -> Operation[object]:
    try:
        return (yield request)
    except NotFoundError as missing:
        try:
            yield from create(topic)
        except PermissionDeniedError as denial:
            raise missing from denial
    return (yield request)


def _body(options: TopicOptions) -> Fields:
    body: Fields = dict(options)
    return present(body | {name: span(name, body.get(name)) for name in ("dedup_window", "retain_age")})
