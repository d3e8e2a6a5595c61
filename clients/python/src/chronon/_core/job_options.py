"""The options by which an event shapes its deliveries."""

from collections.abc import Mapping
from typing import Any, TypedDict

from .spans import seconds_of
from .values import Fields, Span, present, span

_SPANS = ("backoff", "max_backoff", "timeout")
_COUNTS = {"priority": (1, 5), "max_attempts": (0, 1_000_000), "backoff_jitter": (0, 100)}
_SPAN_SECONDS_MAX = 365 * 86_400
_FLOW_BYTES_MAX = 255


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


def check_job(options: Mapping[str, Any]) -> None:
    """Refuses what a node would refuse, for options that reach a node only later, or never."""
    for name, value in job_fields(options).items():
        if name in _SPANS:
            least = 1 if name == "timeout" else 0
            if not least <= seconds_of(name, value) <= _SPAN_SECONDS_MAX:
                raise ValueError(f"{name}={options[name]!r} must be from {least} s to 365 days")
        elif name in _COUNTS:
            least, most = _COUNTS[name]
            if not isinstance(value, int) or isinstance(value, bool) or not least <= value <= most:
                raise ValueError(f"{name}={value!r} must be a whole number from {least} to {most}")
        elif not isinstance(value, str) or len(value.encode()) > _FLOW_BYTES_MAX:
            raise ValueError(f"{name}={value!r} must be a string of at most {_FLOW_BYTES_MAX} bytes")
