"""Reads the cluster's time, and advances it on a development node."""

from datetime import datetime

from .._core.answers import having
from .._core.requests import Operation, Request
from .._core.values import Span, path, present, span


def now() -> Operation[datetime]:
    """Returns the cluster's time."""
    answer = yield Request("GET", path("clock"), is_own=having("time"))
    return datetime.fromisoformat(answer["time"])


def advance(by: Span, *, patience: Span | None = None) -> Operation[datetime]:
    """Moves the time of a `--dev` node forward. Returns it once all that falls due has happened.

    A consumer gets `patience`, by default 2 seconds of real time, to settle or take its next delivery.
    """
    body = present({"advance": span("by", by), "patience": span("patience", patience)})
    answer = yield Request(
        "POST", path("dev", "clock"), body, repeatable=False, wait=None, is_job=True, is_own=having("time")
    )
    return datetime.fromisoformat(answer["time"])
