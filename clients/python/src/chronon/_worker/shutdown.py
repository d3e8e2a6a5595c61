"""Runs a worker as the job of a process, and stops it on a signal within a deadline."""

import logging
import math
import os
import queue
import sys
import threading
import time
from enum import Enum, auto
from typing import NoReturn

from .._core.cluster import log
from .._core.failures import reason_of
from ..errors import ChrononError
from .children import ChildStartError
from .signals import catch_stop_signals
from .slots import StuckCallsError
from .worker import Worker

# The time for releases and acknowledgements after the deadline.
SETTLEMENT_SECONDS_MAX = 5
# A process group gets a signal, and a wrapper such as `uv run` then passes it on.
SAME_REQUEST_SECONDS = 1
# The system may give a signal to another thread. Python then handles it only once the main one wakes.
WAKE_SECONDS = 0.1


class _Notice(Enum):
    SIGNALLED = auto()
    FAILING = auto()
    FINISHED = auto()
    FAILED = auto()
    TIMED_OUT = auto()


def supervise(worker: Worker, concurrency: int, grace_seconds: float) -> int:
    """Returns the exit status, or ends the process if calls are unfinished at the deadline."""
    # Unlike other queues, this one may be used in a signal handler.
    notices: queue.SimpleQueue[_Notice] = queue.SimpleQueue()
    first_signal = -math.inf

    def on_signal() -> None:
        nonlocal first_signal
        if time.monotonic() - first_signal > SAME_REQUEST_SECONDS:
            first_signal = time.monotonic()
            notices.put(_Notice.SIGNALLED)

    catch_stop_signals(on_signal)
    worker.on_failure = lambda: notices.put(_Notice.FAILING)
    threading.Thread(target=lambda: notices.put(_run(worker, concurrency)), name="chronon-worker").start()

    notice = _next(notices, math.inf)
    if notice in (_Notice.SIGNALLED, _Notice.FAILING):
        worker.stop()
        log.info("stopping; running calls have %g s to finish", grace_seconds)
        notice = _wait(notices, grace_seconds)
    if notice in (_Notice.FINISHED, _Notice.FAILED):
        status = 0 if notice is _Notice.FINISHED else 1
        if worker.has_stuck_calls:
            _exit_now(status)
        return status
    # The run does not end while a call hangs, and no node may answer the releases.
    threading.Thread(target=lambda: notices.put(_abandon(worker)), name="chronon-abandon").start()
    notice = _wait(notices, SETTLEMENT_SECONDS_MAX)
    if notice not in (_Notice.FINISHED, _Notice.FAILED):
        log.error("exiting before all calls are settled; they come again when their leases end")
    _exit_now(0 if notice is _Notice.FINISHED else 1)


def _abandon(worker: Worker) -> _Notice:
    worker.abandon()
    return _Notice.FINISHED if worker.error is None else _report(worker.error)


def _run(worker: Worker, concurrency: int) -> _Notice:
    try:
        worker.run(concurrency)
    except BaseException as error:  # noqa: BLE001
        return _report(error)
    return _Notice.FINISHED


def _report(error: BaseException) -> _Notice:
    is_explained = isinstance(error, ChrononError | ChildStartError | StuckCallsError)
    log.error("the worker has ended: %s", reason_of(error), exc_info=None if is_explained else error)
    return _Notice.FAILED


def _wait(notices: queue.SimpleQueue[_Notice], seconds: float) -> _Notice:
    """Passes over an error, because the worker is stopping already."""
    deadline = time.monotonic() + seconds
    while (notice := _next(notices, deadline)) is _Notice.FAILING:
        pass
    return notice


def _next(notices: queue.SimpleQueue[_Notice], deadline: float) -> _Notice:
    while True:
        try:
            return notices.get(timeout=min(max(0, deadline - time.monotonic()), WAKE_SECONDS))
        except queue.Empty:
            if time.monotonic() >= deadline:
                return _Notice.TIMED_OUT


def _exit_now(status: int) -> NoReturn:
    """Exits without waiting for threads, which Python cannot interrupt."""
    try:
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
