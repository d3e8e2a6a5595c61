"""Runs the functions of tasks.

A sync function runs in the thread that asks for it. Async ones share one event loop, and so their
connection pools.
"""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from .._core.cluster import log
from .._core.forks import current_process, exit_child
from .._sync.consumer import Delivery

_delivery: contextvars.ContextVar[Delivery] = contextvars.ContextVar("chronon_task_delivery")


def current_delivery() -> Delivery:
    """Returns the delivery that the running task works on, with its `attempt` and its `delivery_key`."""
    delivery = _delivery.get(None)
    if delivery is None:
        raise RuntimeError("current_delivery() works only in a task that a worker or drain() runs")
    return delivery


class Ending(NamedTuple):
    """The value or the exception of a function. A raised `SystemExit` would stop the event loop."""

    value: object = None
    error: BaseException | None = None


class Runner:
    def __init__(self) -> None:
        self._process = current_process()
        self._loop = asyncio.new_event_loop()
        self._closing: asyncio.Future[None] = self._loop.create_future()
        self._loop_thread = threading.Thread(target=self._serve, name="chronon-task-loop", daemon=True)
        self._loop_thread.start()

    def run(self, function: Callable[[], object], delivery: Delivery) -> Ending:
        """Returns once the function has ended. The loss of the lease cancels an async one."""
        context = contextvars.Context()
        context.run(_delivery.set, delivery)
        return context.run(self._call, function, delivery)

    def close(self) -> None:
        """Cancels what the functions have left on the event loop."""
        self._loop.call_soon_threadsafe(self._closing.set_result, None)
        self._loop_thread.join()

    def _call(self, function: Callable[[], object], delivery: Delivery) -> Ending:
        try:
            value = function()
            # The value tells, because a decorator may hide that a function is async.
            if inspect.isawaitable(value):
                return asyncio.run_coroutine_threadsafe(self._wait_for(value, delivery), self._loop).result()
        except BaseException as error:  # noqa: BLE001
            return self._leave(Ending(error=error))
        return self._leave(Ending(value))

    async def _wait_for(self, awaitable: Awaitable[object], delivery: Delivery) -> Ending:
        task = asyncio.current_task()
        assert task is not None
        delivery._lease.watch(lambda: self._loop.call_soon_threadsafe(task.cancel))
        try:
            value = await awaitable
        except BaseException as error:  # noqa: BLE001
            return self._leave(Ending(error=error))
        return self._leave(Ending(value))

    def _leave(self, ending: Ending) -> Ending:
        if current_process() != self._process:
            exit_child(ending.error)
        return ending

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop):
            while not self._closing.done():
                try:
                    self._loop.run_until_complete(self._closing)
                except (SystemExit, KeyboardInterrupt):
                    # Other calls are waiting on this loop.
                    log.exception("an asyncio task has tried to end the worker")
