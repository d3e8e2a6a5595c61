"""Manages the endpoints to which a topic's events are pushed."""

from collections.abc import Mapping

from .._core.answers import about, having, rows
from .._core.decoding import decode
from .._core.requests import Operation, Request
from .._core.values import Span, path, present, span, strings
from ..errors import NotFoundError
from ..models import Endpoint


def set_endpoint(
    topic: str,
    name: str,
    target: str | None = None,
    *,
    secrets: str | list[str] | tuple[str, ...] | None = None,
    headers: Mapping[str, str] | None = None,
    ordered: bool | None = None,
    concurrency: int | None = None,
    rate: int | None = None,
    timeout: Span | None = None,
    max_attempts: int | None = None,
    backoff: Span | None = None,
    max_backoff: Span | None = None,
    breaker_failures: int | None = None,
    filter: Mapping[str, str] | None = None,
) -> Operation[Endpoint]:
    """Creates or changes an endpoint. A setting that is left out keeps its value.

    `target` is a URL or "topic:NAME", and only a new endpoint needs it. Each of `secrets`, the newest
    first, signs every request. `filter` has pairs that the meta of an event must have, and cannot change.
    """
    body = {
        "target": target,
        "secrets": None if secrets is None else strings(secrets),
        "headers": headers,
        "ordered": ordered,
        "concurrency": concurrency,
        "rate": rate,
        "timeout": span("timeout", timeout),
        "max_attempts": max_attempts,
        "backoff": span("backoff", backoff),
        "max_backoff": span("max_backoff", max_backoff),
        "breaker_failures": breaker_failures,
        "filter": filter,
    }
    answer = yield Request(
        "PUT", path("topics", topic, "endpoints", name), present(body), is_own=about(topic=topic, name=name)
    )
    return decode(Endpoint, answer)


def get(topic: str, name: str) -> Operation[Endpoint]:
    """Returns an endpoint with its circuit breaker."""
    answer = yield Request(
        "GET", path("topics", topic, "endpoints", name), is_own=about(topic=topic, name=name)
    )
    return decode(Endpoint, answer)


def list_endpoints(topic: str | None = None) -> Operation[list[Endpoint]]:
    """Returns the endpoints of one topic, or of all."""
    is_own = rows("endpoints", having("topic") if topic is None else about(topic=topic))
    answer = yield Request(
        "GET",
        path("endpoints") if topic is None else path("topics", topic, "endpoints"),
        is_own=is_own,
        is_aggregate=True,
    )
    return [decode(Endpoint, row) for row in answer["endpoints"]]


def delete(topic: str, name: str) -> Operation[None]:
    """Stops the posts. The endpoint's consumer group stays."""
    yield Request("DELETE", path("topics", topic, "endpoints", name), done_if_repeated=NotFoundError)
