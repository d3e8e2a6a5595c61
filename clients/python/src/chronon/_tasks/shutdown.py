"""Runs a worker as the job of a process, and stops it on a signal within a deadline."""

import logging
import os
import queue
import signal
import sys
import threading
from enum import Enum, auto
from typing import NoReturn

from .._core.cluster import log
from .._core.failures import reason_of
from ..errors import ChrononError
from .worker import Worker

# The time for releases and acknowledgements after the deadline.
SETTLEMENT_SECONDS_MAX = 5
_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class _Notice(Enum):
    SIGNALLED = auto()
    FINISHED = auto()
    FAILED = auto()
    TIMED_OUT = auto()


def supervise(worker: Worker, concurrency: int, grace_seconds: float) -> int:
    """Returns the exit status, or ends the process if calls are unfinished at the deadline."""
    # Unlike other queues, this one may be used in a signal handler.
    notices: queue.SimpleQueue[_Notice] = queue.SimpleQueue()
    for number in _SIGNALS:
        signal.signal(number, lambda *_: notices.put(_Notice.SIGNALLED))
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=_restore_signals)
    threading.Thread(target=lambda: notices.put(_run(worker, concurrency)), name="chronon-worker").start()

    notice = notices.get()
    if notice is _Notice.SIGNALLED:
        worker.stop()
        log.info("stopping; running calls have %g s to finish", grace_seconds)
        notice = _wait(notices, grace_seconds)
    if notice in (_Notice.FINISHED, _Notice.FAILED):
        return 0 if notice is _Notice.FINISHED else 1
    # The run does not end while a call hangs, and no node may answer the releases.
    threading.Thread(target=lambda: notices.put(_abandon(worker)), name="chronon-abandon").start()
    notice = _wait(notices, SETTLEMENT_SECONDS_MAX)
    if notice is not _Notice.FINISHED:
        log.error("exiting before all calls are settled; they come again when their leases end")
    _exit_now(0 if notice is _Notice.FINISHED else 1)


def _abandon(worker: Worker) -> _Notice:
    worker.abandon()
    return _Notice.FINISHED


def _run(worker: Worker, concurrency: int) -> _Notice:
    try:
        worker.run(concurrency)
    except BaseException as error:  # noqa: BLE001
        log.error("the worker has ended: %s", reason_of(error), exc_info=not isinstance(error, ChrononError))
        return _Notice.FAILED
    return _Notice.FINISHED


def _wait(notices: queue.SimpleQueue[_Notice], seconds: float) -> _Notice:
    try:
        return notices.get(timeout=seconds)
    except queue.Empty:
        return _Notice.TIMED_OUT


def _restore_signals() -> None:
    """Lets a task end the children that it forks, as `multiprocessing` does with SIGTERM."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def _exit_now(status: int) -> NoReturn:
    """Exits without waiting for threads, which Python cannot interrupt."""
    try:
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
