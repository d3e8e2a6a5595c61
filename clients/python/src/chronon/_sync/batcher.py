"""Lets concurrent publishers of one topic share their requests.

An event goes at once, unless a request is under way. It then goes with the next one.
"""

import asyncio
import threading
from dataclasses import dataclass, field

from .._operations.batch import Entry, publish_each
from .._operations.topics import creating
from ..errors import UnavailableError
from .transport import Transport

# A request that waits for a partition that is down must not hold up the later ones.
PATIENCE_SECONDS = 0.1


@dataclass
class _Batch:
    entries: list[Entry] = field(default_factory=list)
    answered: threading.Event = field(default_factory=threading.Event)
    error: Exception | None = None


class Batcher:
    """Gives each entry its result."""

    def __init__(self, transport: Transport, topic: str) -> None:
        self._transport = transport
        self._topic = topic
        self._lock = threading.Lock()
        # The number of waiting callers bounds a batch.
        self._gathering: _Batch | None = None
        self._last_answered: threading.Event | None = None
        self._by_loop: dict[asyncio.AbstractEventLoop, tuple[list[Entry], asyncio.Task[None]]] = {}

    def publish(self, entries: list[Entry]) -> None:
        with self._lock:
            is_sender = self._gathering is None
            batch = self._gathering = self._gathering or _Batch()
            batch.entries += entries
        if is_sender:
            self._send(batch)
        else:
            batch.answered.wait()
            if batch.error is not None:
                raise batch.error

    async def publish_async(self, entry: Entry) -> None:
        """Gathers the entries of one turn of the event loop, which then need only one thread."""
        loop = asyncio.get_running_loop()
        if loop not in self._by_loop:
            self._by_loop[loop] = ([], loop.create_task(self._publish_turn(loop)))
        entries, sender = self._by_loop[loop]
        entries.append(entry)
        await asyncio.shield(sender)

    async def _publish_turn(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            await asyncio.sleep(0)
        finally:
            entries, _ = self._by_loop.pop(loop)
        # A thread serves every event loop, while an `AsyncChronon` is bound to one.
        await asyncio.to_thread(self.publish, entries)

    def _send(self, batch: _Batch) -> None:
        try:
            self._await_turn(batch)
            self._transport.run(creating(self._topic, publish_each(self._topic, batch.entries)))
        except Exception as error:
            batch.error = error
            raise
        except BaseException:
            interruption = UnavailableError("the thread that sent this event was interrupted", "connection")
            interruption.maybe_applied = True
            for entry in batch.entries:
                if entry.result is None:
                    entry.refuse(interruption)
            raise
        finally:
            batch.answered.set()

    def _await_turn(self, batch: _Batch) -> None:
        try:
            if self._last_answered is not None:
                self._last_answered.wait(PATIENCE_SECONDS)
        finally:
            with self._lock:
                self._gathering = None
                self._last_answered = batch.answered
