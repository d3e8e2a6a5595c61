"""Runs the functions of tasks apart from the consumer, which can so give up on them at a deadline.

Sync functions run in a pool of threads. Async ones share one event loop, and so their connection pools.
"""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor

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


class Runner:
    def __init__(self, concurrency: int) -> None:
        self._process = current_process()
        self._pool = ThreadPoolExecutor(concurrency, "chronon-task")
        self._loop = asyncio.new_event_loop()
        self._closing: asyncio.Future[None] = self._loop.create_future()
        self._loop_thread = threading.Thread(target=self._serve, name="chronon-task-loop", daemon=True)
        self._loop_thread.start()

    def start(self, function: Callable[[], object], delivery: Delivery) -> Future[BaseException | None]:
        """Returns a future of the function's exception, or of None if it returns."""
        context = contextvars.Context()
        context.run(_delivery.set, delivery)
        return self._pool.submit(context.run, self._call, function)

    def close(self) -> None:
        """Waits for the running functions, and cancels what they have left on the event loop."""
        self._pool.shutdown()
        self._loop.call_soon_threadsafe(self._closing.set_result, None)
        self._loop_thread.join()

    def _call(self, function: Callable[[], object]) -> BaseException | None:
        try:
            result = function()
            # The result tells, because a decorator may hide that a function is async.
            if inspect.isawaitable(result):
                return asyncio.run_coroutine_threadsafe(self._wait_for(result), self._loop).result()
        except BaseException as error:  # noqa: BLE001
            return self._leave(error)
        return self._leave(None)

    async def _wait_for(self, result: Awaitable[object]) -> BaseException | None:
        try:
            await result
        except BaseException as error:  # noqa: BLE001
            return self._leave(error)
        return self._leave(None)

    def _leave(self, error: BaseException | None) -> BaseException | None:
        if current_process() != self._process:
            exit_child(error)
        return error

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop):
            while not self._closing.done():
                try:
                    self._loop.run_until_complete(self._closing)
                except (SystemExit, KeyboardInterrupt):
                    # Other calls are waiting on this loop.
                    log.exception("an asyncio task has tried to end the worker")
