"""Follows a topic with asyncio."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Self

from .._core.forks import PerProcess
from .._core.tailing import Tailing
from ..errors import ChrononError
from ..models import Event
from .connections import Connections
from .transport import Transport


class AsyncTail:
    """The asyncio form of `Tail`. A cancelled wait for an event leaves the tail usable."""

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

    async def aclose(self) -> None:
        self._tailing.has_ended = True
        await self._items.get().aclose()

    async def __aenter__(self) -> Self:
        if not self._tailing.has_begun:
            await anext(self._items.get(), None)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        try:
            while (item := await anext(self._items.get())) is None:
                pass
        except asyncio.CancelledError:
            # The cancellation has ended the generator. The next one resumes at the cursor.
            self._items.reset()
            raise
        return item


async def _follow(http: Connections, tailing: Tailing) -> AsyncGenerator[Event | None, None]:
    while not tailing.has_ended:
        try:
            async with http.stream(tailing.connect()) as chunks:
                async for chunk in chunks:
                    for item in tailing.feed(chunk):
                        yield item
            tailing.check_ended()
        except ChrononError as error:
            await asyncio.sleep(tailing.failed(error))
