"""Manages recurring schedules."""

from collections.abc import Mapping
from typing import Unpack

from .._core import values
from .._core.answers import about, having, rows
from .._core.decoding import decode, decode_list
from .._core.job_options import JobOptions, job_fields
from .._core.requests import Listing, Operation, Request
from .._core.values import Fields, Span, Time, content, path, present, span, time
from ..errors import NotFoundError
from ..models import Backfill, CatchUp, Overlap, Run, Schedule


def set_schedule(
    topic: str,
    name: str,
    payload: object = "",
    *,
    cron: str | None = None,
    every: Span | None = None,
    zone: str | None = None,
    start: Time | None = None,
    end: Time | None = None,
    count: int | None = None,
    jitter: Span | None = None,
    catch_up: CatchUp | None = None,
    grace: Span | None = None,
    key: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Span | None = None,
    overlap: Overlap | None = None,
    **job: Unpack[JobOptions],
) -> Operation[Schedule]:
    """Declares a schedule, by `cron` in `zone` or `every` span. Declaring it again changes nothing.

    With `overlap="skip"`, an occurrence is skipped if the last one is unfinished.
    """
    if (cron is None) == (every is None):
        raise ValueError("give either cron= or every=")
    body = content(payload, key, meta, ttl) | job_fields(job) | present({"overlap": overlap})
    body |= recurrence(cron, every, zone, start, end, count, jitter, catch_up, grace)
    return (yield from _request("PUT", topic, name, body=body))


def update(
    topic: str,
    name: str,
    payload: object = ...,
    *,
    cron: str | None = None,
    every: Span | None = None,
    zone: str | None = None,
    start: Time | None = None,
    end: Time | None = None,
    count: int | None = None,
    jitter: Span | None = None,
    catch_up: CatchUp | None = None,
    grace: Span | None = None,
    key: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Span | None = None,
    overlap: Overlap | None = None,
    **job: Unpack[JobOptions],
) -> Operation[Schedule]:
    """Changes the given fields, and keeps the others. A payload of `None` is JSON's null."""
    body = present({"key": key, "meta": meta, "ttl": span("ttl", ttl), "overlap": overlap}) | job_fields(job)
    body |= recurrence(cron, every, zone, start, end, count, jitter, catch_up, grace)
    if payload is not ...:
        body |= values.payload("payload", payload)
    return (yield from _request("PATCH", topic, name, body=body))


def get(topic: str, name: str) -> Operation[Schedule]:
    """Returns a schedule with its event and its next times."""
    return (yield from _request("GET", topic, name))


def list_schedules(topic: str) -> Operation[list[Schedule]]:
    """Returns the schedules of a topic."""
    listing = Listing(Schedule, topic, path("topics", topic, "schedules"), "schedules", {"limit": 100})
    listed: list[Fields] = []
    while listing.has_more:
        listed += yield from listing.next_rows()
    return decode_list(Schedule, {"rows": listed, "unavailable_partitions": sorted(listing.left_out)}, "rows")


def runs(topic: str, name: str) -> Operation[list[Run]]:
    """Returns the recent occurrences of a schedule, the newest first."""
    answer = yield Request(
        "GET", _path(topic, name, "runs"), is_own=rows("runs", having("id")), is_aggregate=True
    )
    return decode_list(Run, answer, "runs")


def pause(topic: str, name: str) -> Operation[Schedule]:
    """Stops the occurrences until `resume`."""
    return (yield from _request("POST", topic, name, "pause"))


def resume(topic: str, name: str) -> Operation[Schedule]:
    """Ends a pause."""
    return (yield from _request("POST", topic, name, "resume"))


def trigger(topic: str, name: str) -> Operation[bool]:
    """Publishes an occurrence now. Returns False if this instant already has one."""
    answer = yield Request("POST", _path(topic, name, "trigger"), repeatable=False, is_own=having("accepted"))
    return bool(answer["accepted"])


def backfill(
    topic: str,
    name: str,
    start: Time,
    end: Time,
    *,
    zone: str | None = None,
    allow_repeats: bool = False,
    as_job: bool = False,
) -> Operation[Backfill]:
    """Publishes the occurrences of a past period, including both of its ends.

    A period older than the topic's deduplication window needs `allow_repeats`: its occurrences may have run.
    With `as_job` no timeout ends the call, but it does not move to another node if its own fails.
    """
    period = {"from": time("start", start, zone), "to": time("end", end, zone), "zone": zone}
    body = present(period | {"allow_repeats": allow_repeats or None})
    answer = yield Request(
        "POST",
        _path(topic, name, "backfill"),
        body,
        wait=None if as_job else 0,
        is_job=as_job,
        is_own=having("duplicates"),
    )
    return decode(Backfill, answer)


def delete(topic: str, name: str) -> Operation[None]:
    """Deletes a schedule and its planned occurrences."""
    yield Request("DELETE", _path(topic, name), done_if_repeated=NotFoundError)


def recurrence(
    cron: str | None,
    every: Span | None,
    zone: str | None,
    start: Time | None,
    end: Time | None,
    count: int | None,
    jitter: Span | None,
    catch_up: CatchUp | None,
    grace: Span | None,
) -> Fields:
    return present(
        {
            "cron": cron,
            "every": span("every", every),
            "zone": zone,
            "start": time("start", start, zone),
            "end": time("end", end, zone),
            "count": count,
            "jitter": span("jitter", jitter),
            "catch_up": catch_up,
            "grace": span("grace", grace),
        }
    )


def _request(
    method: str, topic: str, name: str, *action: str, body: Fields | None = None
) -> Operation[Schedule]:
    answer = yield Request(method, _path(topic, name, *action), body, is_own=about(topic=topic, name=name))
    return decode(Schedule, answer)


def _path(topic: str, *rest: str) -> str:
    return path("topics", topic, "schedules", *rest)
