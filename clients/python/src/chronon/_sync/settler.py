"""Lets the handlers of one consumer share the requests that settle their deliveries.

A settlement goes at once, unless a request for its partition is under way. It then goes with the next one,
so nothing waits for a timer, and a partition that is down holds up no other.
"""

import threading
import time
from collections import deque
from collections.abc import Callable

from .._core.leases import Leases
from .._core.settlements import Settlement, take_batch
from .transport import Transport


class Settler:
    def __init__(self, transport: Transport, leases: Leases, on_settled: Callable[[int], None]) -> None:
        self._transport = transport
        self._leases = leases
        self._on_settled = on_settled
        self._lock = threading.Lock()
        # A partition is here while a thread sends for it. The consumer's concurrency bounds the queues.
        self._waiting: dict[tuple[str, int], deque[Settlement]] = {}

    def submit(self, settlement: Settlement) -> None:
        """Leaves the settlement to the thread that sends for its partition, or else becomes that thread."""
        partition = (settlement.delivery.topic, settlement.delivery.partition)
        with self._lock:
            if partition in self._waiting:
                self._waiting[partition].append(settlement)
                return
            self._waiting[partition] = deque([settlement])
        if self._leases.held_count > 1:
            # This lets the other handlers that are ready run first, and so join the request.
            time.sleep(0)
        while batch := self._take(partition):
            self._transport.run(self._leases.send(batch))
            self._on_settled(len(batch))

    def _take(self, partition: tuple[str, int]) -> list[Settlement]:
        with self._lock:
            batch = take_batch(self._waiting[partition])
            if not batch:
                del self._waiting[partition]
            return batch
