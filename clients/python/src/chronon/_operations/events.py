"""Publishes, reads and changes single events."""

import secrets
from collections.abc import Mapping
from dataclasses import replace as with_fields
from datetime import datetime, timedelta
from typing import Unpack

from .._core import values
from .._core.answers import about, having
from .._core.decoding import UNPARSED, decode
from .._core.job_options import JobOptions, job_fields
from .._core.requests import Listing, Operation, Request
from .._core.values import Fields, Span, Time, path
from ..errors import ChrononError, NotScheduledError
from ..models import Cancellation, CatchUp, Event, EventDetail, Outcome, Overlap, Receipt, Stage, State
from .schedules import recurrence

OUTCOME_WAIT_SECONDS_MAX = 60


def publish(
    topic: str,
    payload: object = "",
    *,
    id: str | None = None,
    delay: Span | None = None,
    at: Time | None = None,
    zone: str | None = None,
    key: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Span | None = None,
    **job: Unpack[JobOptions],
) -> Operation[Receipt]:
    """Publishes an event that is due now, after `delay`, or `at` a time.

    The payload is `str`, `bytes` or a JSON value. A known `id` stores nothing and gives the status
    "duplicate"; the default is random. Ordered groups get the events of one `key` in order. The
    event expires `ttl` after it is due. `zone` applies to time strings and to delays in days.
    """
    body = values.content(payload, key, meta, ttl) | values.timing(delay, at, zone) | job_fields(job)
    return _submit(path("topics", topic, "events"), body, id, topic=topic)


def webhook(
    url: str,
    body: object = "",
    *,
    id: str | None = None,
    headers: Mapping[str, str] | None = None,
    delay: Span | None = None,
    at: Time | None = None,
    cron: str | None = None,
    every: Span | None = None,
    zone: str | None = None,
    ttl: Span | None = None,
    start: Time | None = None,
    end: Time | None = None,
    count: int | None = None,
    jitter: Span | None = None,
    catch_up: CatchUp | None = None,
    grace: Span | None = None,
    replace: bool = False,
    debounce: bool = False,
    max_wait: Span | None = None,
    overlap: Overlap | None = None,
    tenant: str | None = None,
    method: str | None = None,
    secret: str | None = None,
    **job: Unpack[JobOptions],
) -> Operation[Receipt]:
    """Has the cluster post `body` to `url`, once or repeatedly. It needs no topic or endpoint.

    The `topic` and `id` of the receipt name the event, or with `cron` or `every`, the schedule.

    With `replace` it takes the place of the scheduled webhook of this `id`; if the last one has fallen
    due, the status is "duplicate". With `debounce` it is scheduled even then, so the client does not
    retry once an attempt may have taken effect. Neither goes with `cron` or `every`.

    The id, the rights and the signing secrets belong to the `tenant`, if there is one. A `secret` signs only
    this webhook.
    """
    if id is None and (replace or debounce):
        raise ValueError("replace= and debounce= need id=, which names the webhook to replace")
    if id is None and (cron is not None or every is not None):
        raise ValueError("a recurring webhook needs id=, or each run of the program would add one")
    fields = values.present({"url": url, "headers": headers, "ttl": values.span("ttl", ttl)})
    fields |= values.payload("body", body) | values.timing(delay, at, zone)
    fields |= recurrence(cron, every, zone, start, end, count, jitter, catch_up, grace)
    fields |= values.present({"replace": replace or None, "debounce": debounce or None})
    fields |= values.present({"max_wait": values.span("max_wait", max_wait), "overlap": overlap})
    fields |= values.present({"tenant": tenant, "method": method, "secret": secret}) | job_fields(job)
    return _submit(path("webhooks"), fields, id, repeatable=not debounce)


def get(topic: str, id: str, *, partition_key: str | None = None) -> Operation[EventDetail]:
    """Returns the state, the attempts and the content of an event."""
    query = UNPARSED | {"partition_key": partition_key}
    answer = yield Request(
        "GET", path("topics", topic, "events", id), query=query, is_own=about(topic=topic, id=id)
    )
    return decode(EventDetail, answer)


def outcome(
    topic: str,
    id: str,
    *,
    wait: Span | None = None,
    group: str | None = None,
    partition_key: str | None = None,
) -> Operation[Outcome]:
    """Returns the results and the attempts of an event.

    It waits up to `wait`, at most a minute, until `group` or else every group has `finished` with the event.
    """
    query = {"wait": values.span("wait", wait), "group": group, "partition_key": partition_key}
    seconds = OUTCOME_WAIT_SECONDS_MAX if isinstance(wait, str) else (wait or timedelta()).total_seconds()
    route = path("topics", topic, "events", id, "outcome")
    answer = yield Request("GET", route, query=query, wait=seconds, is_own=about(topic=topic, id=id))
    return decode(Outcome, answer)


def list_events(
    topic: str,
    *,
    state: State = "scheduled",
    group: str | None = None,
    key: str | None = None,
    flow: str | None = None,
    meta: Mapping[str, str] | None = None,
    due_from: Time | None = None,
    due_before: Time | None = None,
) -> Listing[Event]:
    """Iterates over the matching events in a state, which is that in `group` if one is given."""
    pairs = [f"{name}={value}" for name, value in (meta or {}).items()]
    query = {"state": state, "group": group} | _filter(key, flow, pairs, due_from, due_before)
    return Listing(Event, topic, path("topics", topic, "events"), "events", query)


def move(
    topic: str,
    id: str,
    *,
    delay: Span | None = None,
    at: Time | None = None,
    zone: str | None = None,
    partition_key: str | None = None,
) -> Operation[datetime]:
    """Gives a scheduled event a new due time, and returns it. Raises `NotScheduledError` if it is late."""
    if delay is None and at is None:
        raise ValueError("give the new due time as delay= or at=")
    route, query = path("topics", topic, "events", id), {"partition_key": partition_key}
    answer = yield Request(
        "PATCH", route, values.timing(delay, at, zone), query, is_own=about(topic=topic, id=id)
    )
    return datetime.fromisoformat(answer["due"])


def replace(
    topic: str,
    id: str,
    payload: object = "",
    *,
    delay: Span | None = None,
    at: Time | None = None,
    zone: str | None = None,
    key: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Span | None = None,
    debounce: bool = False,
    max_wait: Span | None = None,
    partial: bool = False,
    **job: Unpack[JobOptions],
) -> Operation[Receipt]:
    """Publishes an event in place of the scheduled one of this id. Keep the same `key`.

    If the last event has fallen due, the status is "duplicate". With `debounce` it is published even
    then, so the client does not retry once an attempt may have taken effect. A series of replacements is
    due at most `max_wait` after its first was accepted.

    With `partial` it does not look for the id in partitions that are down. The key must then be the same.
    """
    body = values.content(payload, key, meta, ttl) | values.timing(delay, at, zone) | {"debounce": debounce}
    body |= job_fields(job) | values.present({"max_wait": values.span("max_wait", max_wait)})
    return (yield from send_replacement(topic, id, body, is_partial=partial))


def send_replacement(topic: str, id: str, body: Fields, *, is_partial: bool = False) -> Operation[Receipt]:
    answer = yield Request(
        "PUT",
        path("topics", topic, "events", id),
        body,
        repeatable=not body["debounce"],
        is_partial=is_partial,
        is_own=about(topic=topic, id=id),
    )
    return decode(Receipt, answer)


def cancel(topic: str, id: str, *, partition_key: str | None = None) -> Operation[None]:
    """Cancels a scheduled event. Raises `NotScheduledError` if it is due or was cancelled before."""
    yield from _cancel(topic, id, partition_key, only="scheduled")


def cancel_unfinished(topic: str, id: str, *, partition_key: str | None = None) -> Operation[Stage | None]:
    """Cancels an event that is scheduled, waiting or running. Raises `NotScheduledError` if it has ended.

    Returns the stage that the event had, or None if the answer with it was lost. A running handler learns of
    the cancel at its next renewal, and may finish its work before that.
    """
    return _cancel(topic, id, partition_key, only="unfinished")


def cancel_matching(
    topic: str,
    *,
    key: str | None = None,
    flow: str | None = None,
    meta: Mapping[str, str] | None = None,
    due_from: Time | None = None,
    due_before: Time | None = None,
    all: bool = False,
    dry_run: bool = False,
) -> Operation[Cancellation]:
    """Cancels the unfinished events that match every criterion. Without one, `all` must be true."""
    body = _filter(key, flow, meta, due_from, due_before) | {"all": all, "dry_run": dry_run}
    route = path("topics", topic, "cancel")
    # A retry would cancel the events that were published since.
    answer = yield Request(
        "POST", route, body, repeatable=dry_run, wait=None, is_job=True, is_own=having("scanned")
    )
    return decode(Cancellation, answer)


def new_id() -> str:
    return secrets.token_hex(16)


def receipt(answer: Fields, is_id_generated: bool) -> Receipt:
    decoded = decode(Receipt, answer)
    # Only an earlier attempt of this call can have used a generated id.
    if is_id_generated and decoded.status == "duplicate":
        return with_fields(decoded, status="accepted")
    return decoded


def _submit(
    route: str, body: Fields, id: str | None, *, repeatable: bool = True, **names: str
) -> Operation[Receipt]:
    body["id"] = new_id() if id is None else id
    try:
        answer = yield Request(
            "POST", route, body, repeatable=repeatable, is_own=about(id=body["id"], **names)
        )
        return receipt(answer, id is None)
    except ChrononError as error:
        error.event_id = body["id"]
        raise


def _cancel(topic: str, id: str, partition_key: str | None, only: str) -> Operation[Stage | None]:
    try:
        answer = yield Request(
            "DELETE",
            path("topics", topic, "events", id),
            query={"partition_key": partition_key, "only": only},
            is_own=about(topic=topic, id=id),
        )
    except NotScheduledError as error:
        if not error.maybe_applied:
            raise
        # Either an earlier attempt has cancelled the event, or it is too late.
        try:
            event = yield from get(topic, id, partition_key=partition_key)
        except ChrononError as cause:
            raise error from cause
        if event.state != "cancelled":
            error.maybe_applied = False
            raise
        return None
    stage: Stage = answer["was"]
    return stage


def _filter(
    key: str | None, flow: str | None, meta: object, due_from: Time | None, due_before: Time | None
) -> Fields:
    times = {
        "due_from": values.time("due_from", due_from),
        "due_before": values.time("due_before", due_before),
    }
    return values.present({"key": key, "flow": flow, "meta": meta or None} | times)
