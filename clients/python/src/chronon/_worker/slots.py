"""The threads of a worker. A call that has lost its lease gives up its slot, even if it goes on."""

import queue
import threading
from collections.abc import Callable

from .._core.cluster import log
from .._core.delivery import label_of
from .._sync.consumer import Delivery
from .._tasks.calls import Calls, Perform

# Python cannot end a thread, so only a restart frees what such calls hold.
STUCK_BEYOND_CONCURRENCY_MAX = 32


class StuckCallsError(Exception):
    pass


class Slots:
    def __init__(
        self,
        calls: Calls,
        perform: Perform,
        concurrency: int,
        on_error: Callable[[BaseException], None],
        *,
        kills_calls: bool,
    ) -> None:
        self._kills_calls = kills_calls
        self._calls = calls
        self._perform = perform
        self._concurrency = concurrency
        self._on_error = on_error
        # The credits of the subscription bound this queue.
        self._waiting: queue.SimpleQueue[Delivery | None] = queue.SimpleQueue()
        self._changed = threading.Condition()
        self._running: set[int] = set()
        self._thread_count = 0
        self._is_stopping = False
        self.open_count = 0
        """The calls that wait for a slot or have one."""
        self.stuck_count = 0
        """The calls that go on without a slot."""

    def submit(self, delivery: Delivery) -> None:
        with self._changed:
            self.open_count += 1
            self._add_thread()
        self._waiting.put(delivery)

    def stop(self) -> None:
        """Gives back the calls that have not begun, and all later ones."""
        self._is_stopping = True

    def wait_idle(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.open_count == 0)

    def close(self) -> None:
        for _ in range(self._thread_count):
            self._waiting.put(None)

    def _add_thread(self) -> None:
        if self._thread_count < min(self.open_count, self._concurrency):
            self._thread_count += 1
            threading.Thread(target=self._work, name="chronon-task", daemon=True).start()

    def _work(self) -> None:
        while (delivery := self._waiting.get()) is not None:
            try:
                if not self._handle(delivery):
                    return
            except BaseException as error:  # noqa: BLE001
                self._on_error(error)
            with self._changed:
                self._close_call()

    def _handle(self, delivery: Delivery) -> bool:
        """Returns False if another thread has taken the slot."""
        if self._is_stopping:
            self._calls.release(delivery)
            return True
        with self._changed:
            self._running.add(id(delivery))
        delivery._lease.watch(lambda: self._vacate(delivery))
        try:
            ending = self._calls.perform(delivery, self._perform)
        finally:
            with self._changed:
                has_slot = id(delivery) in self._running
                self._running.discard(id(delivery))
                self.stuck_count -= not has_slot
        self._calls.settle(delivery, ending)
        return has_slot

    def _vacate(self, delivery: Delivery) -> None:
        with self._changed:
            if id(delivery) not in self._running:
                return
            self._running.remove(id(delivery))
            self.stuck_count += 1
            self._thread_count -= 1
            self._close_call()
            self._add_thread()
            count = self.stuck_count
        log.debug("%s has given up its slot", label_of(delivery))
        if not self._kills_calls and count > self._concurrency + STUCK_BEYOND_CONCURRENCY_MAX:
            remedy = "restart the worker with --processes, which ends such calls"
            self._on_error(StuckCallsError(f"{count} calls go on after their timeout or cancel; {remedy}"))

    def _close_call(self) -> None:
        self.open_count -= 1
        if self.open_count == 0:
            self._changed.notify_all()
