"""Publishes, reads and changes single events."""

import uuid
from collections.abc import Mapping
from dataclasses import replace as with_fields
from datetime import datetime

from .._core import values
from .._core.answers import about
from .._core.decoding import UNPARSED, decode
from .._core.requests import Listing, Operation, Request
from .._core.values import Fields, Span, Time, path
from ..errors import ChrononError, NotScheduledError
from ..models import CatchUp, Event, EventDetail, Receipt, State
from .schedules import recurrence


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
) -> Operation[Receipt]:
    """Publishes an event that is due now, after `delay`, or `at` a time.

    The payload is `str`, `bytes` or a JSON value. A known `id` stores nothing and gives the status
    "duplicate"; the default is random. Ordered groups get the events of one `key` in order. The
    event expires `ttl` after it is due. `zone` applies to time strings and to delays in days.
    """
    body = values.content(payload, key, meta, ttl) | values.timing(delay, at, zone)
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
) -> Operation[Receipt]:
    """Has the cluster post `body` to `url`, once or repeatedly. It needs no topic or endpoint.

    The `topic` and `id` of the receipt name the event, or with `cron` or `every`, the schedule.

    With `replace` it takes the place of the scheduled webhook of this `id`; if the last one has fallen
    due, the status is "duplicate". With `debounce` it is scheduled even then, so the client does not
    retry once an attempt may have taken effect. Neither goes with `cron` or `every`.
    """
    if id is None and (replace or debounce):
        raise ValueError("replace= and debounce= need id=, which names the webhook to replace")
    if id is None and (cron is not None or every is not None):
        raise ValueError("a recurring webhook needs id=, or each run of the program would add one")
    fields = values.present({"url": url, "headers": headers, "ttl": values.span("ttl", ttl)})
    fields |= values.payload("body", body) | values.timing(delay, at, zone)
    fields |= recurrence(cron, every, zone, start, end, count, jitter, catch_up, grace)
    fields |= values.present({"replace": replace or None, "debounce": debounce or None})
    return _submit(path("webhooks"), fields, id, repeatable=not debounce)


def get(topic: str, id: str, *, partition_key: str | None = None) -> Operation[EventDetail]:
    """Returns the state, the attempts and the content of an event."""
    query = UNPARSED | {"partition_key": partition_key}
    answer = yield Request(
        "GET", path("topics", topic, "events", id), query=query, is_own=about(topic=topic, id=id)
    )
    return decode(EventDetail, answer)


def list_events(topic: str, *, state: State = "scheduled", group: str | None = None) -> Listing[Event]:
    """Iterates over the events in a state, which is that in `group` if one is given."""
    return Listing(Event, topic, path("topics", topic, "events"), "events", {"state": state, "group": group})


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
) -> Operation[Receipt]:
    """Publishes an event in place of the scheduled one of this id. Keep the same `key`.

    If the last event has fallen due, the status is "duplicate". With `debounce` it is published even
    then, so the client does not retry once an attempt may have taken effect.
    """
    body = values.content(payload, key, meta, ttl) | values.timing(delay, at, zone) | {"debounce": debounce}
    answer = yield Request(
        "PUT",
        path("topics", topic, "events", id),
        body,
        repeatable=not debounce,
        is_own=about(topic=topic, id=id),
    )
    return decode(Receipt, answer)


def cancel(topic: str, id: str, *, partition_key: str | None = None) -> Operation[None]:
    """Cancels a scheduled event. Raises `NotScheduledError` if it is due or was cancelled before."""
    try:
        yield Request(
            "DELETE",
            path("topics", topic, "events", id),
            query={"partition_key": partition_key},
            is_own=about(topic=topic, id=id),
        )
    except NotScheduledError as error:
        if not error.maybe_applied:
            raise
        # Either an earlier attempt has cancelled the event, or it has fallen due.
        try:
            event = yield from get(topic, id, partition_key=partition_key)
        except ChrononError as cause:
            raise error from cause
        if event.state != "cancelled":
            error.maybe_applied = False
            raise


def new_id() -> str:
    return uuid.uuid4().hex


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
