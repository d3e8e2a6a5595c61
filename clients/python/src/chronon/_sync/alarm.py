"""Calls a function from a thread, at the earliest of the times that it has been given."""

import math
import threading
import time
from collections.abc import Callable


class Alarm:
    """Runs from its creation until `stop`. A time after the planned one does not wake the thread."""

    def __init__(self, name: str, ring: Callable[[], float]) -> None:
        """`ring` returns the next time by `time.monotonic`, or infinity."""
        self._ring = ring
        self._planned = math.inf
        self._is_stopped = False
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def set(self, at: float) -> None:
        with self._changed:
            if at < self._planned:
                self._planned = at
                self._changed.notify()

    def stop(self) -> None:
        with self._changed:
            self._is_stopped = True
            self._changed.notify()

    def join(self) -> None:
        """After `stop`, waits for a call of the function that is under way."""
        self._thread.join()

    def _run(self) -> None:
        while self._await_time():
            self.set(self._ring())

    def _await_time(self) -> bool:
        with self._changed:
            while not self._is_stopped and (seconds := self._planned - time.monotonic()) > 0:
                self._changed.wait(min(seconds, threading.TIMEOUT_MAX))
            self._planned = math.inf
            return not self._is_stopped
