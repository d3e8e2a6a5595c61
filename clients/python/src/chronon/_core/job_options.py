"""The options by which an event shapes its deliveries."""

from collections.abc import Mapping
from typing import Any, TypedDict

from .values import Fields, Span, present, span

_SPANS = ("backoff", "max_backoff", "timeout")


class JobOptions(TypedDict, total=False):
    """The options of one event. Those that it lacks come from its consumer group."""

    priority: int
    """From 1, the most urgent, to 5. The default is 3."""
    flow: str
    """The key, such as a tenant, by which events take turns and share limits."""
    max_attempts: int
    """The attempts before the event becomes a dead letter. 0 means no limit."""
    backoff: Span
    max_backoff: Span
    backoff_jitter: int
    """The percentage by which each backoff may be shortened."""
    timeout: Span
    """The time after which an attempt fails, whatever its renewals."""


def job_fields(options: Mapping[str, Any]) -> Fields:
    if unknown := options.keys() - JobOptions.__optional_keys__:
        raise TypeError(f"got an unexpected keyword argument {min(unknown)!r}")
    return present({name: span(name, value) if name in _SPANS else value for name, value in options.items()})
