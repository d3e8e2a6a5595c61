"""Runs the handlers of one `AsyncConsumer.run`.

Each delivery has one task for its handler and one that settles it, so that a handler that cancels its
own task cannot cancel the settlement.
"""

import asyncio
import sys
from collections.abc import Callable
from contextvars import ContextVar
from inspect import isawaitable
from traceback import walk_tb
from typing import Generic, TypeAlias, TypeVar

from .._core.delivery import BaseDelivery
from .._core.failures import ends_worker, is_interrupt
from .._core.forks import current_process, exit_child
from .._core.leases import Leases, log_failure
from .transport import Transport

D = TypeVar("D", bound=BaseDelivery)
Call: TypeAlias = asyncio.Task[BaseException | None]
"""The task of a handler. It returns the exception, because a raised `SystemExit` stops the event loop."""

handled: ContextVar[BaseDelivery] = ContextVar("chronon_delivery")
"""The delivery that a task works on. The tasks that it starts inherit it."""


class Handlers(Generic[D]):
    def __init__(self, transport: Transport, leases: Leases, handler: Callable[[D], object]) -> None:
        self.fatal_error: BaseException | None = None
        self._transport = transport
        self._leases = leases
        self._handler = handler
        self._is_run_cancelled = watch_cancellation()
        self._is_interrupted = False
        self._calls: dict[asyncio.Task[None], Call] = {}

    def __len__(self) -> int:
        """Returns the number of deliveries that `wait` has not yet seen settled."""
        return len(self._calls)

    def start(self, delivery: D) -> None:
        call = asyncio.create_task(self._call(delivery))
        self._calls[asyncio.create_task(self._settle(delivery, call))] = call
        if self._is_interrupted:
            call.cancel()

    async def wait(self, seconds: float | None) -> None:
        """Waits until a delivery is settled, or the time has passed."""
        if self._calls:
            done, _ = await asyncio.wait(self._calls, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                del self._calls[task]
                if not task.cancelled() and self.fatal_error is None:
                    self.fatal_error = task.exception()

    async def drain(self) -> None:
        try:
            while self._calls:
                await self.wait(None)
        except asyncio.CancelledError:
            if not self._is_interrupted:
                self.interrupt()
                await self.drain()
            raise

    def interrupt(self) -> None:
        self._is_interrupted = True
        for call in self._calls.values():
            call.cancel()

    async def _call(self, delivery: D) -> BaseException | None:
        process = current_process()
        handled.set(delivery)
        error = None
        try:
            if isawaitable(result := self._handler(delivery)):
                await result
        except BaseException as raised:  # noqa: BLE001
            error = raised
        if current_process() != process:
            exit_child(error)
        return error

    async def _settle(self, delivery: D, call: Call) -> None:
        try:
            error = await call
        except asyncio.CancelledError as cancellation:
            error = cancellation
        is_shutdown = is_interrupt(error)
        if (exit_error := _exit_of_subtask(delivery)) is not None:
            error = exit_error
            is_shutdown = is_interrupt(error)
        elif isinstance(error, asyncio.CancelledError):
            is_shutdown = self._is_interrupted or self._is_run_cancelled()
        elif error is not None and ends_worker(error):
            self.fatal_error = error
            if is_shutdown:
                self.interrupt()
        if error is not None and not is_shutdown:
            log_failure(delivery, error)
        await self._transport.run(self._leases.finish(delivery, error, is_shutdown=is_shutdown))


def watch_cancellation() -> Callable[[], bool]:
    """Returns a function that is true once the current task has been asked to cancel."""
    task = asyncio.current_task()
    assert task is not None
    requests_before = task.cancelling()
    return lambda: task.cancelling() > requests_before


async def cause_of_cancellation(delivery: BaseDelivery) -> SystemExit | None:
    """Returns the exit of a subtask that has caused the cancellation which the caller is handling."""

    async def look() -> SystemExit | None:
        return _exit_of_subtask(delivery)

    # In the caller's task, the cancellation hides the exit.
    return await asyncio.create_task(look())


def _exit_of_subtask(delivery: BaseDelivery) -> SystemExit | None:
    """Returns the exit with which a task that the delivery's handler started has stopped the event loop.

    `asyncio.run` then cancels all tasks while it handles that exit, which looks like a shutdown. Only the
    context of the loop's last callback tells whose task it was.
    """
    error = sys.exception()
    if isinstance(error, SystemExit):
        for frame, _ in walk_tb(error.__traceback__):
            callback = frame.f_locals.get("self")
            if (
                isinstance(callback, asyncio.Handle)
                and getattr(callback, "_context", {}).get(handled) is delivery
            ):
                return error
    return None
