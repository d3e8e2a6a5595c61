"""Keeps the state of a process apart from that of the children that it forks.

A child shares its parent's sockets, lacks its threads, and may find its locks held for ever. So a child
neither uses nor closes what it has inherited, and this module takes no lock.
"""

import os
import sys
import traceback
from collections.abc import Callable
from typing import Generic, NamedTuple, NoReturn, TypeVar

T = TypeVar("T")

_depth = 0


class Process(NamedTuple):
    pid: int
    """Differs also after a fork by C code, which may run no hook."""
    depth: int
    """The number of forks that led here. A process may get the pid of an ancestor that has ended."""


class PerProcess(Generic[T]):
    """A value that each process makes for itself. Inherited ones are kept, so that no finalizer runs."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values = {current_process(): make()}

    def get(self) -> T:
        process = current_process()
        if process not in self._values:
            # Of two threads that race here, both get the first one's value.
            self._values.setdefault(process, self._make())
        return self._values[process]

    def reset(self) -> None:
        self._values[current_process()] = self._make()


def current_process() -> Process:
    return Process(os.getpid(), _depth)


def exit_child(error: BaseException | None) -> NoReturn:
    """Ends a child that has left the handler that forked it. The rest of its stack is its parent's work."""
    status = 1
    try:
        match error:
            case None | SystemExit(code=None):
                status = 0
            case SystemExit(code=int(code)):
                status = code
            case _:
                traceback.print_exception(error)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


def _count_fork() -> None:
    global _depth
    _depth += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)
