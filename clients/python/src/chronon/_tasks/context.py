"""What a running task can learn about its call, and about the steps before it."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal, NamedTuple

from .._operations import events
from .._sync.consumer import Delivery
from ..errors import CallFailedError, GiveUpError, MissingResultError, NotFoundError, PostponeError
from ..models import Outcome, State
from .call import result_of
from .declarations import Declarations
from .envelope import GROUP, PARTS, PREVIOUS
from .steps import PARTS_MAX

# An earlier step is unfinished only after a redrive or a split.
UNFINISHED_DELAY = "5s"
READS_AT_ONCE = 8


class Running(NamedTuple):
    delivery: Delivery
    declarations: Declarations


class _Record(NamedTuple):
    id: str
    outcome: Outcome | None
    task_name: str | None = None


running: contextvars.ContextVar[Running] = contextvars.ContextVar("chronon_running_call")


@dataclass(frozen=True)
class StepOutcome:
    """The end of an earlier step."""

    id: str
    state: State | Literal["missing"]
    """It is "processed" after a success, and "missing" if the topic does not know the step."""
    error: CallFailedError | MissingResultError | None
    """The reason why it has no result."""
    _value: object = field(default=None, repr=False)

    @property
    def result(self) -> Any:
        """The return value of its task, as the declared type. Raises `error` if there is one."""
        if self.error is not None:
            raise self.error
        return self._value


def current_delivery() -> Delivery:
    """Returns the delivery that the running task works on, with its `attempt` and its `delivery_key`."""
    return _current("current_delivery").delivery


def parts() -> list[StepOutcome]:
    """In the final step of a fan-out, returns the outcomes of its parts, in order."""
    current = _current("parts")
    count = current.delivery.meta.get(PARTS, "")
    if not (count.isdecimal() and int(count) <= PARTS_MAX):
        raise GiveUpError("parts() works only in the final step of a fan-out")
    ids = [f"{current.delivery.id}:{index}" for index in range(int(count))]
    with ThreadPoolExecutor(READS_AT_ONCE, "chronon-parts") as pool:
        records = list(pool.map(partial(_record_of, current.delivery), ids))
    return [_outcome_of(record, current.declarations) for record in records]


async def parts_async() -> list[StepOutcome]:
    """Does as `parts`, without blocking the event loop."""
    return await asyncio.to_thread(parts)


def previous() -> StepOutcome:
    """In a later step of a chain, returns the outcome of the step before."""
    current = _current("previous")
    if PREVIOUS not in current.delivery.meta:
        raise GiveUpError("previous() works only in a step of a chain, after the first")
    return _outcome_of(_record_of(current.delivery, current.delivery.meta[PREVIOUS]), current.declarations)


async def previous_async() -> StepOutcome:
    """Does as `previous`, without blocking the event loop."""
    return await asyncio.to_thread(previous)


def require_predecessor(delivery: Delivery) -> None:
    """Ends a step of a chain unless the one before has succeeded."""
    if id := delivery.meta.get(PREVIOUS):
        outcome = _read(delivery, id)
        state = "missing" if outcome is None else _state_of(outcome)
        if state != "processed":
            raise GiveUpError(f"the step before it, {id!r}, is {state}")


def _current(function_name: str) -> Running:
    current = running.get(None)
    if current is None:
        raise RuntimeError(f"{function_name}() works only in a task that a worker or drain() runs")
    return current


def _read(delivery: Delivery, id: str) -> Outcome | None:
    try:
        outcome = delivery._transport.run(events.outcome(delivery.topic, id, group=GROUP))
    except NotFoundError:
        return None
    if not outcome.finished:
        raise PostponeError(UNFINISHED_DELAY)
    return outcome


def _state_of(outcome: Outcome) -> State:
    return next((each.status for each in outcome.deliveries if each.group == GROUP), outcome.status)


def _record_of(delivery: Delivery, id: str) -> _Record:
    outcome = _read(delivery, id)
    if outcome is None or all(each.result is None for each in outcome.results):
        return _Record(id, outcome)
    # An outcome does not name its task, which has the type of the result.
    event = delivery._transport.run(events.get(delivery.topic, id))
    return _Record(id, outcome, event.meta.get("task"))


def _outcome_of(record: _Record, declarations: Declarations) -> StepOutcome:
    id = record.id
    if record.outcome is None:
        return StepOutcome(id, "missing", MissingResultError(f"the topic does not know the call {id!r}"))
    state = _state_of(record.outcome)
    try:
        result = result_of(id, record.outcome)
    except (CallFailedError, MissingResultError) as error:
        return StepOutcome(id, state, error)
    if result is not None and record.task_name is None:
        return StepOutcome(
            id, state, MissingResultError(f"call {id!r} has succeeded, but is no longer retained")
        )
    if task := declarations.tasks.get(record.task_name or ""):
        result = task.signature.decode_result(result)
    return StepOutcome(id, state, None, result)
