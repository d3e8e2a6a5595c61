"""The event loop that the async tasks of a process share, and so their connection pools."""

import asyncio
import threading
from collections.abc import Awaitable
from typing import NamedTuple

from .._core.cluster import log
from .._core.delivery import Lease
from .._core.forks import current_process, exit_child

# A loop that has not cancelled a call after this time is taken to be blocked by it.
CANCELLATION_SECONDS_MAX = 2


class _Result(NamedTuple):
    """The value or the exception of a task. A raised `SystemExit` would stop the event loop."""

    value: object = None
    error: BaseException | None = None


class _Loop:
    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.responded = threading.Event()
        self.responded.set()
        self._closing: asyncio.Future[None] = self.loop.create_future()
        self._thread = threading.Thread(target=self._serve, name="chronon-task-loop", daemon=True)
        self._thread.start()

    def cancel(self, task: asyncio.Task[_Result]) -> None:
        if not task.done():
            self.responded.clear()
            self.loop.call_soon_threadsafe(task.cancel)
            self.loop.call_soon_threadsafe(self.responded.set)

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self._closing.set_result, None)
        self._thread.join(CANCELLATION_SECONDS_MAX)

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self.loop):
            while not self._closing.done():
                try:
                    self.loop.run_until_complete(self._closing)
                except (SystemExit, KeyboardInterrupt):
                    # Other calls are waiting on this loop.
                    log.exception("an asyncio task has tried to end the worker")


class SharedLoop:
    """Starts at its first use, and again if a call that has lost its lease blocks it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._current: _Loop | None = None

    def wait_for(self, awaitable: Awaitable[object], lease: Lease) -> object:
        """Returns the value, or raises the exception. The loss of the lease cancels the wait."""
        current = self._responsive()
        result = asyncio.run_coroutine_threadsafe(_await(awaitable, lease, current), current.loop).result()
        if result.error is not None:
            raise result.error
        return result.value

    def close(self) -> None:
        """Cancels what the tasks have left on the loop."""
        if self._current is not None:
            self._current.close()

    def _responsive(self) -> _Loop:
        with self._lock:
            if self._current is not None and not self._current.responded.wait(CANCELLATION_SECONDS_MAX):
                log.warning("a call blocks the event loop after its end, so later calls get a new loop")
                self._current = None
            self._current = self._current or _Loop()
            return self._current


async def _await(awaitable: Awaitable[object], lease: Lease, current: _Loop) -> _Result:
    task = asyncio.current_task()
    assert task is not None
    process = current_process()
    lease.watch(lambda: current.cancel(task))
    try:
        result = _Result(await awaitable)
    except BaseException as error:  # noqa: BLE001
        result = _Result(error=error)
    if current_process() != process:
        exit_child(result.error)
    return result
