"""Sends the events of calls. Each entry ends with a receipt, or with the reason why its call will not run."""

from dataclasses import dataclass
from itertools import groupby

from .._core.exact_json import dumps
from .._core.requests import Operation
from .._core.values import Fields
from .._operations import batch, events
from ..errors import ChrononError
from ..models import Receipt
from . import envelope


@dataclass
class Entry(batch.Entry):
    is_part: bool = False


def is_replacement(event: Fields) -> bool:
    return "debounce" in event


def is_final_step(event: Fields) -> bool:
    return event.get("step") == "final"


def entry_of(event: Fields) -> Entry:
    return Entry(event["id"], "compare" not in event, dumps(event), is_part=event.get("step") == "part")


def send_many(topic: str, calls: list[Fields]) -> Operation[list[Receipt]]:
    """Keeps the order. Raises `BatchError` if only some are stored."""
    entries: list[Entry] = []
    for are_replacements, run in groupby(calls, is_replacement):
        if are_replacements:
            for event in run:
                entries.append((yield from replace(topic, event)))
        else:
            plain = [entry_of(event) for event in run]
            # An error of the whole request may be raised only while nothing else is stored.
            publish = batch.publish_all if len(plain) == len(calls) else batch.publish_each
            yield from publish(topic, plain)
            entries += plain
    for entry in entries:
        judge(entry)
    return batch.receipts_of(entries)


def send_steps(topic: str, steps: list[Fields]) -> Operation[Receipt]:
    """Returns the receipt of the last step. A final step goes alone, once all before it are stored."""
    parts = [step for step in steps if not is_final_step(step)]
    if parts:
        yield from send_many(topic, parts)
    receipts = []
    for step in steps[len(parts) :]:
        entry = entry_of(step)
        yield from batch.publish_each(topic, [entry])
        receipts.append(receipt_of(entry))
    return receipts[-1]


def replace(topic: str, event: Fields) -> Operation[Entry]:
    entry = entry_of(event)
    body = {name: value for name, value in event.items() if name != "id"}
    try:
        entry.result = yield from events.send_replacement(topic, entry.id, body)
    except ChrononError as error:
        entry.refuse(error)
    return entry


def judge(entry: Entry) -> Receipt | ChrononError:
    if isinstance(entry.result, Receipt) and (
        refusal := envelope.refusal_of(entry.result, is_part=entry.is_part)
    ):
        entry.refuse(refusal)
    assert entry.result is not None
    return entry.result


def receipt_of(entry: Entry) -> Receipt:
    result = judge(entry)
    if isinstance(result, ChrononError):
        raise result
    return result
