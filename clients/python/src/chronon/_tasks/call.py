"""A stored call of a task, by which its caller waits for the result or cancels it."""

import asyncio
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import aclosing, suppress
from datetime import timedelta
from typing import Any, Generic, TypeVar, overload

from .._async.transport import Transport as AsyncTransport
from .._core.requests import Operation
from .._operations import events
from .._sync.client import Chronon
from ..errors import CallFailedError, MissingResultError, NotFoundError, NotScheduledError
from ..models import Outcome, Receipt, Stage
from .envelope import GROUP

R_co = TypeVar("R_co", covariant=True)
T = TypeVar("T")

# Well below the timeouts of proxies.
POLL_SECONDS_MAX = 20.0
RELAY_PAUSE_SECONDS = 0.1


class Call(Receipt, Generic[R_co]):
    """The receipt of a call. That of a call in an outbox has no `due`, `partition` or `offset`."""

    # Not fields, so that a web framework can serialize the receipt.
    _client: Chronon
    _convert: Callable[[object], object] | None = None
    _earlier_ids: Sequence[str] = ()
    """The other steps of its fan-out or chain."""

    def __init__(self, receipt: Receipt, client: Chronon) -> None:
        super().__init__(**vars(receipt))
        self._client = client

    @overload
    def result(self: "Call[Coroutine[Any, Any, T]]", timeout: float | None = None) -> T: ...

    @overload
    def result(self, timeout: float | None = None) -> R_co: ...

    def result(self, timeout: float | None = None) -> Any:
        """Waits through all attempts, and returns what the task has returned, as its declared type.

        Raises `CallFailedError` if the call has ended otherwise, `MissingResultError` if its result is not
        stored, and `TimeoutError` after `timeout` seconds. The call then goes on.
        """
        deadline = _deadline_of(timeout)
        while (outcome := self._client._transport.run(self._poll(deadline, timeout))) is None:
            time.sleep(RELAY_PAUSE_SECONDS)
        return self._result_of(outcome)

    @overload
    async def result_async(self: "Call[Coroutine[Any, Any, T]]", timeout: float | None = None) -> T: ...

    @overload
    async def result_async(self, timeout: float | None = None) -> R_co: ...

    async def result_async(self, timeout: float | None = None) -> Any:
        """Does as `result`, without blocking the event loop."""
        # Long waits would use up the threads of `asyncio.to_thread`, and could not be cancelled.
        deadline = _deadline_of(timeout)
        transport = AsyncTransport(self._client._transport.cluster)
        async with aclosing(transport.http):
            while (outcome := await transport.run(self._poll(deadline, timeout))) is None:
                await asyncio.sleep(RELAY_PAUSE_SECONDS)
        return self._result_of(outcome)

    def cancel(self) -> Stage | None:
        """Cancels the call, and then the other steps of its fan-out or chain.

        Raises `NotScheduledError` if it has ended, and `NotFoundError` while it is in an outbox.
        """
        stage = self._client.events.cancel_unfinished(self.topic, self.id)
        for id in reversed(self._earlier_ids):
            # That step has ended already.
            with suppress(NotScheduledError, NotFoundError):
                self._client.events.cancel_unfinished(self.topic, id)
        return stage

    async def cancel_async(self) -> Stage | None:
        """Does as `cancel`, without blocking the event loop."""
        return await asyncio.to_thread(self.cancel)

    def _poll(self, deadline: float, timeout: float | None) -> Operation[Outcome | None]:
        """Returns the outcome of the finished call, or None while the call is in an outbox."""
        while True:
            wait = timedelta(seconds=min(max(0, deadline - time.monotonic()), POLL_SECONDS_MAX))
            try:
                outcome = yield from events.outcome(self.topic, self.id, group=GROUP, wait=wait)
            except NotFoundError:
                if self.partition is not None:
                    raise
                if time.monotonic() < deadline:
                    return None
                raise TimeoutError(f"call {self.id!r} has not left the outbox after {timeout:g} s") from None
            if outcome.finished:
                return outcome
            if time.monotonic() >= deadline:
                raise TimeoutError(f"call {self.id!r} is still {outcome.status} after {timeout:g} s")

    def _result_of(self, outcome: Outcome) -> Any:
        result = result_of(self.id, outcome)
        return result if self._convert is None else self._convert(result)


def _deadline_of(timeout: float | None) -> float:
    if timeout is not None and not timeout >= 0:
        raise ValueError(f"{timeout=} must be zero or more seconds, or None")
    return time.monotonic() + (float("inf") if timeout is None else timeout)


def result_of(id: str, outcome: Outcome) -> Any:
    if outcome.results:
        result = outcome.results[-1].result
        # A node shows a string with many control characters as bytes.
        return result.decode(errors="replace") if isinstance(result, bytes) else result
    delivery = next((each for each in outcome.deliveries if each.group == GROUP), None)
    state = delivery.status if delivery else outcome.status
    if state == "processed":
        cause = "newer results have displaced it" if outcome.may_lack_results else "see the worker's log"
        raise MissingResultError(f"call {id!r} has succeeded, but its result is not stored; {cause}")
    failures = [each for each in delivery.attempts if each.outcome == "failed"] if delivery else []
    reason = f"; its last failure was {failures[-1].reason}" if failures else ""
    error = CallFailedError(f"call {id!r} is {state}{reason}")
    error.state = state
    if failures and failures[-1].stack:
        error.stack = failures[-1].stack
        error.add_note(f"In the worker:\n{error.stack}")
    raise error
