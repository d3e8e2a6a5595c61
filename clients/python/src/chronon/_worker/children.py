"""Runs each call in a child process, which is killed if it outlasts its lease.

The parent keeps the subscription and the leases. A child imports the application anew, because a fork of
a process with threads may find its locks held.
"""

import dataclasses
import multiprocessing
import os
import queue
import signal
import threading
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from multiprocessing.connection import Connection, wait

from .._core.cluster import log
from .._core.delivery import label_of
from .._core.values import Fields
from .._sync.consumer import Delivery
from .._tasks.policy import Ending, Failed, Over
from .._tasks.runner import Runner
from .._tasks.task import Destination
from .signals import catch_stop_signals

# The time in which a call may end by itself, as an async one does.
KILL_AFTER_SECONDS = 2
_EXIT_SECONDS_MAX = 2
_FIELDS = [each.name for each in dataclasses.fields(Delivery) if not each.name.startswith("_")]

Loader = Callable[[], Destination]
"""Imports the application in a child. It must be picklable."""


class _Notice(Enum):
    READY = auto()
    SETTLED = auto()
    LOST = auto()
    CANCELLED = auto()


class ChildStartError(Exception):
    pass


class Children:
    """Has a child for each running call, and one that is ready for the next."""

    def __init__(self, load: Loader, concurrency: int) -> None:
        self._load = load
        self._lock = threading.Lock()
        self._idle = [_Child(load) for _ in range(concurrency + 1)]
        self._all = set(self._idle)
        for child in self._idle:
            if not child.await_ready():
                self.close()
                raise ChildStartError("a child process cannot load the tasks; its error is above")

    def run(self, delivery: Delivery) -> Ending:
        child = self._take()
        if not child.await_ready():
            self._discard(child)
            raise ChildStartError("a child process cannot load the tasks; its error is above")
        ending = child.run(delivery)
        if ending is not None:
            with self._lock:
                self._idle.append(child)
            return ending
        child.kill()
        status = self._discard(child)
        if delivery.lease_lost:
            log.warning("killed the process of %s", label_of(delivery))
            return Over()
        cause = f"signal {-status}" if status < 0 else f"status {status}"
        log.error(
            "%s has failed in attempt %d: its process has ended with %s",
            label_of(delivery),
            delivery.attempt,
            cause,
        )
        return Failed(f"its process has ended with {cause}")

    def close(self) -> None:
        with self._lock:
            idle = self._idle
            busy = self._all.difference(idle)
            self._idle = []
            self._all = set()
        for child in busy:
            child.kill()
        for child in idle:
            child.dismiss()
        for child in idle:
            child.end(_EXIT_SECONDS_MAX)

    def _take(self) -> "_Child":
        while True:
            with self._lock:
                # The last one has been ready for the longest, unless it has just returned.
                while len(self._idle) < 2:
                    self._idle.insert(0, _Child(self._load))
                    self._all.add(self._idle[0])
                child = self._idle.pop()
            if not child.has_died_idle():
                return child
            self._discard(child)

    def _discard(self, child: "_Child") -> int:
        with self._lock:
            self._all.discard(child)
        return child.end(0)


class _Child:
    def __init__(self, load: Loader) -> None:
        context = multiprocessing.get_context("spawn")
        self._link, far_end = context.Pipe()
        self._process = context.Process(target=_serve, args=(far_end, load), name="chronon-task")
        self._process.start()
        far_end.close()
        self._lock = threading.Lock()
        self._is_ready = False
        self._delivery: Delivery | None = None

    def await_ready(self) -> bool:
        self._is_ready = self._is_ready or self._receive() is _Notice.READY
        return self._is_ready

    def has_died_idle(self) -> bool:
        return self._is_ready and not self._process.is_alive()

    def run(self, delivery: Delivery) -> Ending | None:
        """Returns None if the process has ended, or is about to."""
        with self._lock:
            self._delivery = delivery
            self._send({name: getattr(delivery, name) for name in _FIELDS})
        delivery._lease.watch(lambda: self._tell_loss(delivery))
        while (message := self._receive()) is _Notice.SETTLED:
            delivery._lease.is_settled = True
        with self._lock:
            was_killed = self._delivery is None
            self._delivery = None
        if was_killed or message is None or isinstance(message, _Notice):
            return None
        ending, has_failed_transaction = message
        if has_failed_transaction:
            delivery._lease.is_settled = False
        return ending

    def dismiss(self) -> None:
        with self._lock:
            self._send(None)

    def kill(self) -> None:
        """Also ends the programs that the task has started."""
        assert self._process.pid is not None
        # The group is gone if all its members are, and does not exist until the child has made it.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.kill()

    def end(self, patience: float) -> int:
        """Returns the exit status."""
        wait([self._process.sentinel], patience)
        # The id of a process that has ended long ago may be another's by now.
        if self._process.is_alive():
            self.kill()
        self._process.join()
        self._link.close()
        return self._process.exitcode or 0

    def _tell_loss(self, delivery: Delivery) -> None:
        with self._lock:
            if self._delivery is delivery:
                self._send(_Notice.CANCELLED if delivery.cancelled else _Notice.LOST)
                timer = threading.Timer(KILL_AFTER_SECONDS, self._kill_if_running, [delivery])
                timer.daemon = True
                timer.start()

    def _kill_if_running(self, delivery: Delivery) -> None:
        with self._lock:
            if self._delivery is delivery:
                self._delivery = None
                self.kill()

    def _send(self, message: Fields | _Notice | None) -> None:
        # The next read finds that the process has ended.
        with suppress(OSError):
            self._link.send(message)

    def _receive(self) -> tuple[Ending, bool] | _Notice | None:
        try:
            # A process that the task has forked may keep the pipes open.
            while not self._link.poll(1):
                if not self._process.is_alive():
                    return None
            message: tuple[Ending, bool] | _Notice = self._link.recv()
        except (EOFError, OSError):
            return None
        return message


def _serve(link: Connection, load: Loader) -> None:
    """The life of a child. The parent decides when it stops, even if a signal goes to all processes."""
    os.setsid()
    catch_stop_signals(lambda: None)
    tasks = load()
    runner = Runner(tasks._declarations)
    deliveries: queue.SimpleQueue[Delivery | None] = queue.SimpleQueue()
    threading.Thread(target=_listen, args=(link, tasks, deliveries), daemon=True).start()
    link.send(_Notice.READY)
    while (delivery := deliveries.get()) is not None:
        ending = runner.run(delivery)
        link.send((ending, delivery._lease.transaction_error is not None))
    runner.close()


def _listen(link: Connection, tasks: Destination, deliveries: queue.SimpleQueue[Delivery | None]) -> None:
    delivery = None
    try:
        while (message := link.recv()) is not None:
            if isinstance(message, _Notice):
                assert delivery is not None
                delivery._lease.lose(is_cancelled=message is _Notice.CANCELLED)
            else:
                delivery = Delivery(**message, _transport=tasks.client._transport)
                delivery._lease.on_settled = lambda: link.send(_Notice.SETTLED)
                deliveries.put(delivery)
    except (EOFError, OSError):
        # The parent has died, so another worker will get the call.
        os.killpg(0, signal.SIGKILL)
    deliveries.put(None)
