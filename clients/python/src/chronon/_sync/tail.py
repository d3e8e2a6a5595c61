"""Follows a topic with blocking I/O."""

import time
from collections.abc import Generator
from typing import Self

from .._core.forks import PerProcess
from .._core.tailing import Tailing
from ..errors import ChrononError
from ..models import Event
from .connections import Connections
from .transport import Transport


class Tail:
    """Iterates over events as they fall due, without consuming them. It resumes on another node.

    `with` connects at once, so the tail has every event that falls due inside the block.
    """

    def __init__(self, transport: Transport, tailing: Tailing) -> None:
        self._tailing = tailing
        # A forked child resumes at the cursor, on a connection of its own.
        self._items = PerProcess(lambda: _follow(transport.http, tailing))

    @property
    def cursor(self) -> str | None:
        """The position after the last event, for `tail(after=...)`."""
        return self._tailing.cursor

    @property
    def unavailable_partitions(self) -> list[int]:
        """The partitions that are down, with `allow_partial`. Their events follow when they return."""
        return self._tailing.unavailable_partitions

    def close(self) -> None:
        self._tailing.has_ended = True
        self._items.get().close()

    def __enter__(self) -> Self:
        if not self._tailing.has_begun:
            next(self._items.get(), None)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        while (item := next(self._items.get())) is None:
            pass
        return item


def _follow(http: Connections, tailing: Tailing) -> Generator[Event | None, None, None]:
    while not tailing.has_ended:
        try:
            with http.stream(tailing.connect()) as chunks:
                for chunk in chunks:
                    yield from tailing.feed(chunk)
            tailing.check_ended()
        except ChrononError as error:
            time.sleep(tailing.failed(error))
