"""Consumes events with blocking I/O. A thread renews the leases."""

import inspect
import threading
import time
from collections.abc import Callable, Iterator
from concurrent import futures
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Self

from .._core.cluster import log
from .._core.decoding import decode
from .._core.delivery import BaseDelivery, fail, settle
from .._core.subscription import OUTAGE_PAUSE_SECONDS, Subscription, check_concurrency, log_failure
from .._core.values import Span
from .transport import Transport


@dataclass(frozen=True)
class Delivery(BaseDelivery):
    """An event that this consumer holds. The consumer settles it unless you do."""

    _transport: Transport = field(repr=False, compare=False)

    def ack(self) -> None:
        """Marks the event as processed. Raises `LeaseLostError` if it is too late."""
        self._transport.run(settle(self, "ack"))

    def fail(self, reason: str | None = None, *, retry_in: Span | None = None, give_up: bool = False) -> None:
        """Has the event retried after the backoff or `retry_in`, or with `give_up` dead-lettered."""
        self._transport.run(fail(self, reason, retry_in, give_up))

    def release(self) -> None:
        """Gives the event back without using an attempt."""
        self._transport.run(settle(self, "release"))


class Consumer:
    """A member of a consumer group. Call `run(handler)`, or iterate inside a `with` block.

    The loop acknowledges a delivery when it asks for the next one, or leaves the block normally. An
    exception that leaves the block fails the delivery.
    """

    def __init__(self, transport: Transport, subscription: Subscription) -> None:
        self._transport, self._subscription = transport, subscription
        self._wake = threading.Event()
        self._is_active = False
        self._current: Delivery | None = None
        self._stack = ExitStack()

    def run(self, handler: Callable[[Delivery], object], *, concurrency: int = 1) -> None:
        """Calls the handler for each delivery until `stop`, in threads if `concurrency` is above 1.

        A return acknowledges the delivery. An exception is logged, and fails the delivery.
        """
        check_concurrency(concurrency)
        with self._renewing(), futures.ThreadPoolExecutor(concurrency, "chronon-handler") as pool:
            running: set[futures.Future[None]] = set()
            while not self._subscription.is_stopped:
                deliveries = self._claim(concurrency - len(running))
                is_idle = not deliveries and self._subscription.until_idle
                if is_idle and not running:
                    break
                for delivery in deliveries:
                    if concurrency == 1:
                        self._handle(handler, delivery)
                    else:
                        running.add(pool.submit(self._handle, handler, delivery))
                must_wait = is_idle or len(running) == concurrency
                done, running = futures.wait(running, None if must_wait else 0, futures.FIRST_COMPLETED)
                for future in done:
                    future.result()
            for future in running:
                future.result()

    def stop(self) -> None:
        """Ends `run` or the loop after the current deliveries. Any thread or signal handler may call it."""
        self._subscription.is_stopped = True

    def __enter__(self) -> Self:
        self._stack.enter_context(self._renewing())
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._stack:
            self._finish_current(error)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        if not self._is_active:
            raise RuntimeError("iterate inside `with client.consume(...) as deliveries:`")
        self._finish_current(None)
        while not self._subscription.is_stopped:
            if deliveries := self._claim(1):
                self._current = deliveries[0]
                return self._current
            if self._subscription.until_idle:
                break
        raise StopIteration

    def _claim(self, count: int) -> list[Delivery]:
        rows = self._transport.run(self._subscription.claim(count))
        if rows is None and not self._subscription.is_stopped:
            time.sleep(OUTAGE_PAUSE_SECONDS)
        deliveries = [decode(Delivery, row, _transport=self._transport) for row in rows or ()]
        if self._subscription.is_stopped:
            for delivery in deliveries:
                self._transport.run(self._subscription.release(delivery))
            return []
        for delivery in deliveries:
            self._subscription.hold(delivery)
        self._wake.set()
        return deliveries

    def _handle(self, handler: Callable[[Delivery], object], delivery: Delivery) -> None:
        try:
            result = handler(delivery)
        except BaseException as error:
            self._transport.run(self._subscription.finish(delivery, error))
            if not isinstance(error, Exception):
                raise
            log_failure(delivery, error)
            return
        if inspect.iscoroutine(result):
            result.close()
            self._transport.run(self._subscription.release(delivery))
            raise TypeError("the handler is async, so it has not run; use AsyncChronon")
        self._transport.run(self._subscription.finish(delivery, None))

    def _finish_current(self, error: BaseException | None) -> None:
        delivery, self._current = self._current, None
        if delivery is not None:
            self._transport.run(self._subscription.finish(delivery, error))

    @contextmanager
    def _renewing(self) -> Iterator[None]:
        if self._is_active:
            raise RuntimeError("this consumer is in use; call either run() or `with`, once at a time")
        self._is_active = True
        thread = threading.Thread(target=self._renew, name="chronon-renewal", daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._is_active = False
            self._wake.set()
            thread.join()

    def _renew(self) -> None:
        while self._is_active:
            self._wake.wait(self._subscription.next_renewal_in())
            self._wake.clear()
            try:
                self._transport.run(self._subscription.renew())
            except Exception:  # noqa: BLE001
                # The token function may raise anything, and may work at the next renewal.
                log.exception("cannot renew leases")
