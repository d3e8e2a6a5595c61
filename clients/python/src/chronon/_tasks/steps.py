"""Fan-outs and chains. Their steps share a key, and a node holds a final step until the earlier ones end."""

import asyncio
from itertools import pairwise
from typing import Any, NamedTuple

from .._core.values import Fields
from .._operations.events import new_id
from ..models import Receipt
from . import sending
from .call import Call
from .envelope import PARTS, PREVIOUS
from .outbox import stored_receipt
from .task import Destination, Prepared, outbox_for, write

PARTS_MAX = 10_000
CHAIN_STEPS_MAX = 1000
# This leaves room for the number of a step.
ID_BYTES_MAX = 120


class Steps(NamedTuple):
    events: list[Fields]
    last: Prepared[Any]


def fan_out(
    destination: Destination, parts: list[Prepared[Any]], then: Prepared[Any], id: str | None
) -> Steps:
    if len(parts) > PARTS_MAX:
        raise ValueError(f"parts has {len(parts)} calls, and the limit is {PARTS_MAX}")
    events = _number(destination, [*parts, then], id)
    for event in events[:-1]:
        event["step"] = "part"
    events[-1]["meta"][PARTS] = str(len(parts))
    return Steps(events, then)


def chain(destination: Destination, calls: list[Prepared[Any]], id: str | None) -> Steps:
    if not 1 <= len(calls) <= CHAIN_STEPS_MAX:
        raise ValueError(f"a chain has 1 to {CHAIN_STEPS_MAX} steps, and not {len(calls)}")
    events = _number(destination, calls, id)
    for earlier, event in pairwise(events):
        event["meta"][PREVIOUS] = earlier["id"]
    return Steps(events, calls[-1])


def send(destination: Destination, steps: Steps, transaction: object) -> Call[Any]:
    topic = destination.topic
    outbox = outbox_for(destination, transaction)
    if outbox and outbox.store(topic, steps.events, transaction):
        return _call(steps, stored_receipt(topic, steps.events[-1]))
    return _publish(destination, steps)


async def send_async(destination: Destination, steps: Steps, transaction: object) -> Call[Any]:
    topic = destination.topic
    outbox = outbox_for(destination, transaction)
    if outbox and await outbox.store_async(topic, steps.events, transaction):
        return _call(steps, stored_receipt(topic, steps.events[-1]))
    return await asyncio.to_thread(_publish, destination, steps)


def _publish(destination: Destination, steps: Steps) -> Call[Any]:
    return _call(steps, write(destination, sending.send_steps(destination.topic, steps.events)))


def _call(steps: Steps, receipt: Receipt) -> Call[Any]:
    call = steps.last._caller._call(receipt)
    call._earlier_ids = [event["id"] for event in steps.events[:-1]]
    return call


def _number(destination: Destination, calls: list[Prepared[Any]], id: str | None) -> list[Fields]:
    """Returns final steps with the ids `ID:0`, `ID:1` and so on, and `ID` for the last."""
    if id is not None and not (isinstance(id, str) and 0 < len(id.encode()) <= ID_BYTES_MAX):
        raise ValueError(f"{id=} must be a string of 1 to {ID_BYTES_MAX} bytes")
    key = id or new_id()
    shared = {"key": key, "step": "final"} | ({} if id is None else {"compare": True})
    events = []
    for index, call in enumerate(calls):
        if not isinstance(call, Prepared):
            raise TypeError(f"a step comes from task.prepare(...), and is not a {type(call).__name__}")
        if call._caller._destination.topic != destination.topic:
            raise ValueError(
                f"task {call._caller.name!r} is not of topic {destination.topic!r}, as all steps must be"
            )
        events.append(call._event | shared | {"id": f"{key}:{index}", "meta": dict(call._event["meta"])})
    events[-1]["id"] = key
    return events
