"""Publishes many events: splits them into requests, and retries only those that need it."""

import copy
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from .._core import answers, problems, values
from .._core.exact_json import dumps
from .._core.job_options import JobOptions, job_fields
from .._core.requests import Operation, Request
from ..errors import BatchError, ChrononError, InvalidRequestError
from ..models import NewEvent, Receipt
from .events import new_id, receipt

# Both are well below a node's limits, so that a request is answered within the timeout.
REQUEST_EVENTS_MAX = 1000
REQUEST_BYTES_MAX = 2 << 20


@dataclass
class Entry:
    """An encoded event, and its fate once it has been sent."""

    id: str
    is_id_generated: bool
    json: bytes
    result: Receipt | ChrononError | None = None

    def refuse(self, error: ChrononError) -> None:
        self.result = copy.copy(error)
        self.result.event_id = self.id


def publish_batch(topic: str, events: Iterable[NewEvent]) -> Operation[list[Receipt]]:
    """Publishes any number of events, and returns their receipts in order.

    A batch is not atomic. If only some events are stored, `BatchError.results` tells which.
    """
    entries = [_entry(event) for event in events]
    yield from publish_all(topic, entries)
    return receipts_of(entries)


def publish_all(topic: str, entries: Sequence[Entry]) -> Operation[None]:
    """Gives each entry its result, or raises if nothing is stored."""
    try:
        for chunk in _chunks(entries):
            yield from _send(topic, chunk)
    except ChrononError as error:
        if not error.maybe_applied and all(entry.result is None for entry in entries):
            raise
        _refuse_open(entries, error)


def publish_each(topic: str, entries: Sequence[Entry]) -> Operation[None]:
    """Gives each entry its result. The entries are those of several callers, so none may spoil another."""
    if len(entries) == 1:
        yield from _send_alone(topic, entries[0])
        return
    try:
        for chunk in _chunks(entries):
            yield from _send(topic, chunk)
    except InvalidRequestError:
        # One bad field refuses a whole batch.
        for entry in entries:
            if entry.result is None:
                yield from _send_alone(topic, entry)
    except ChrononError as error:
        _refuse_open(entries, error)


def receipts_of(entries: Sequence[Entry]) -> list[Receipt]:
    """Raises `BatchError` unless each entry has a receipt."""
    results = [entry.result for entry in entries if entry.result is not None]
    if failures := [result for result in results if isinstance(result, ChrononError)]:
        summary = f"{len(failures)} of {len(results)} events were not confirmed"
        failure = BatchError(f"{summary}; the first is {failures[0].event_id!r}: {failures[0]}", "batch")
        failure.results, failure.maybe_applied = results, True
        raise failure
    return [result for result in results if isinstance(result, Receipt)]


def event_fields(event: NewEvent) -> values.Fields:
    """Encodes an event, with a generated id if it has none."""
    body = values.content(event.payload, event.key, event.meta, event.ttl)
    body |= values.timing(event.delay, event.at, event.zone)
    body |= job_fields({name: getattr(event, name) for name in JobOptions.__annotations__})
    return body | {"id": new_id() if event.id is None else event.id}


def _entry(event: NewEvent) -> Entry:
    if not isinstance(event, NewEvent):
        raise TypeError(f"a batch takes NewEvent objects, and not a {type(event).__name__}")
    body = event_fields(event)
    return Entry(body["id"], event.id is None, dumps(body))


def _chunks(entries: Sequence[Entry]) -> Iterator[list[Entry]]:
    chunk: list[Entry] = []
    size = 0
    for entry in entries:
        if chunk and (len(chunk) == REQUEST_EVENTS_MAX or size + len(entry.json) > REQUEST_BYTES_MAX):
            yield chunk
            chunk, size = [], 0
        chunk.append(entry)
        size += len(entry.json)
    if chunk:
        yield chunk


def _refuse_open(entries: Sequence[Entry], error: ChrononError) -> None:
    for entry in entries:
        if entry.result is None:
            entry.refuse(error)


def _send_alone(topic: str, entry: Entry) -> Operation[None]:
    route = values.path("topics", topic, "events")
    try:
        answer = yield Request("POST", route, entry.json, is_own=answers.about(topic=topic, id=entry.id))
        entry.result = receipt(answer, entry.is_id_generated)
    except ChrononError as error:
        error.event_id = entry.id
        entry.result = error


def _send(topic: str, pending: list[Entry]) -> Operation[None]:
    def body() -> bytes:
        return b'{"events":[' + b",".join(entry.json for entry in pending) + b"]}"

    def is_own(answer: object) -> bool:
        return answers.results([answers.about(topic=topic, id=entry.id) for entry in pending])(answer)

    def review(answer: values.Fields) -> None:
        transient = []
        for entry, result in zip(pending, answer["results"], strict=True):
            if "problem" not in result:
                entry.result = receipt(result, entry.is_id_generated)
            elif (error := problems.from_problem(result["problem"])).retry == "never":
                entry.refuse(error)
            else:
                transient.append(error)
        if transient:
            pending[:] = [entry for entry in pending if entry.result is None]
            request.body = body()
            raise max(transient, key=lambda error: error.maybe_applied)

    request = Request("POST", values.path("topics", topic, "batch"), body(), review=review, is_own=is_own)
    yield request
