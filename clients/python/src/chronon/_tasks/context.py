"""What a running task can learn about its call, and about the steps before it."""

import asyncio
import contextvars
from dataclasses import dataclass, field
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


class Running(NamedTuple):
    delivery: Delivery
    declarations: Declarations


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
    return [_outcome_of(current, f"{current.delivery.id}:{index}") for index in range(int(count))]


async def parts_async() -> list[StepOutcome]:
    """Does as `parts`, without blocking the event loop."""
    return await asyncio.to_thread(parts)


def previous() -> StepOutcome:
    """In a later step of a chain, returns the outcome of the step before."""
    current = _current("previous")
    if PREVIOUS not in current.delivery.meta:
        raise GiveUpError("previous() works only in a step of a chain, after the first")
    return _outcome_of(current, current.delivery.meta[PREVIOUS])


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


def _outcome_of(current: Running, id: str) -> StepOutcome:
    outcome = _read(current.delivery, id)
    if outcome is None:
        return StepOutcome(id, "missing", MissingResultError(f"the topic does not know the call {id!r}"))
    state = _state_of(outcome)
    try:
        return StepOutcome(id, state, None, _convert(current, id, result_of(id, outcome)))
    except (CallFailedError, MissingResultError) as error:
        return StepOutcome(id, state, error)


def _convert(current: Running, id: str, result: object) -> object:
    if result is None:
        return None
    # An outcome does not name its task.
    event = current.delivery._transport.run(events.get(current.delivery.topic, id))
    if "task" not in event.meta:
        raise MissingResultError(f"call {id!r} has succeeded, but is no longer retained")
    task = current.declarations.tasks.get(event.meta["task"])
    return result if task is None else task.signature.decode_result(result)
