"""Reads and resolves dead letters."""

from collections.abc import Mapping

from .._core.answers import about, having
from .._core.decoding import UNPARSED, decode
from .._core.requests import Listing, Operation, Request
from .._core.values import Time, path, present, strings, time
from ..models import DeadLetter, Redrive


def list_letters(topic: str, group: str, *, newest_first: bool = False) -> Listing[DeadLetter]:
    """Iterates over the dead letters of a group, by partition or by their time of death."""
    query = {"newest_first": newest_first or None}
    return Listing(DeadLetter, topic, _path(topic, group, "dead-letters"), "dead_letters", query)


def get(topic: str, group: str, letter: str) -> Operation[DeadLetter]:
    """Returns one dead letter."""
    answer = yield Request(
        "GET",
        _path(topic, group, "dead-letters", letter),
        query=UNPARSED,
        is_own=about(topic=topic, letter=letter),
    )
    return decode(DeadLetter, answer)


def redrive(
    topic: str,
    group: str,
    letters: str | list[str] | tuple[str, ...] | None = None,
    *,
    all: bool = False,
    reason: str | None = None,
    filter: Mapping[str, str] | None = None,
    died_from: Time | None = None,
    died_before: Time | None = None,
    rate: int | None = None,
    dry_run: bool = False,
) -> Operation[Redrive]:
    """Delivers again the letters that match every criterion. Without one, `all` must be true."""
    names = None if letters is None else strings(letters)
    if names == []:
        return Redrive(matched=0, redriven=0, letters=[])
    body = {
        "letters": names,
        "all": all or None,
        "reason": reason,
        "filter": filter,
        "died_from": time("died_from", died_from),
        "died_before": time("died_before", died_before),
        "rate": rate,
        "dry_run": dry_run,
    }
    route = _path(topic, group, "redrive")
    # A retry would redrive the letters that have died again.
    answer = yield Request(
        "POST", route, present(body), repeatable=dry_run, wait=None, is_job=True, is_own=having("redriven")
    )
    return decode(Redrive, answer)


def discard(
    topic: str, group: str, letters: str | list[str] | tuple[str, ...] | None = None, *, all: bool = False
) -> Operation[int]:
    """Deletes the named letters, or `all`, and returns their number."""
    names = None if letters is None else strings(letters)
    if names == []:
        return 0
    body = present({"letters": names, "all": all or None})
    # A retry with `all` would delete the letters that have died since.
    answer = yield Request(
        "POST", _path(topic, group, "discard"), body, repeatable=not all, is_own=having("discarded")
    )
    return int(answer["discarded"])


def _path(topic: str, *rest: str) -> str:
    return path("topics", topic, "groups", *rest)
