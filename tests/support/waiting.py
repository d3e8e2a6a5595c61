"""Waits whose limits are strict on an idle machine and longer on a busy one."""

import math
import os
import time
from collections.abc import Callable
from typing import TypeVar

SLOWDOWN_MAX = 4
PAUSE_SECONDS_MAX = 0.25

T = TypeVar("T")


def slowdown() -> int:
    """Returns the factor for a test's time limits: the number of processes that compete for a core."""
    load = os.getloadavg()[0] / (os.cpu_count() or 1)
    return min(max(math.ceil(load), 1), SLOWDOWN_MAX)


def until(probe: Callable[[], T | None], what: str = "", seconds: float = 20, pause: float = 0.02) -> T:
    """Returns the first true result of `probe`. A long wait probes less often."""
    began = time.monotonic()
    factor = 1
    while True:
        # The time is read first, so that a stall of this process is followed by one more probe.
        waited = time.monotonic() - began
        if result := probe():
            return result
        factor = max(factor, slowdown())
        if waited > seconds * factor:
            raise AssertionError(f"not within {waited:.0f} s: {what or 'the awaited condition'}")
        time.sleep(max(pause, min(waited / 5, PAUSE_SECONDS_MAX)))
