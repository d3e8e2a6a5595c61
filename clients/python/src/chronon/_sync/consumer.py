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
from .._core.failures import ends_worker, is_interrupt
from .._core.forks import PerProcess, current_process, exit_child
from .._core.leases import Leases, log_failure
from .._core.subscription import POLL_SECONDS, Claimed, Subscription, check_concurrency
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


@dataclass
class _Session:
    """The state of a consumer in one process. A forked child finds the consumer closed and empty."""

    leases: Leases = field(default_factory=Leases)
    wake: threading.Event = field(default_factory=threading.Event)
    stack: ExitStack = field(default_factory=ExitStack)
    is_active: bool = False
    current: Delivery | None = None


class Consumer:
    """A member of a consumer group. Call `run(handler)`, or iterate inside a `with` block.

    The loop acknowledges a delivery when it asks for the next one, or leaves the block normally. An
    exception that leaves the block fails the delivery.
    """

    def __init__(self, transport: Transport, subscription: Subscription) -> None:
        self._transport, self._subscription = transport, subscription
        self._sessions = PerProcess(_Session)

    def run(self, handler: Callable[[Delivery], object], *, concurrency: int = 1) -> None:
        """Calls the handler for each delivery until `stop`, in threads if `concurrency` is above 1.

        A return acknowledges the delivery. An exception is logged, and fails the delivery. So does
        `sys.exit`, which then ends the call.
        """
        check_concurrency(concurrency)
        with self._renewing(), futures.ThreadPoolExecutor(concurrency, "chronon-handler") as pool:
            running: set[futures.Future[None]] = set()
            while not self._subscription.is_stopped:
                claimed = self._claim(concurrency - len(running))
                # A handler that has finished during the claim still counts: it may have made an event ready.
                if claimed.is_idle and not running:
                    break
                for delivery in claimed.deliveries:
                    if concurrency == 1:
                        self._handle(handler, delivery)
                    else:
                        running.add(pool.submit(self._handle, handler, delivery))
                seconds = POLL_SECONDS if claimed.is_idle else 0
                is_full = len(running) == concurrency
                done, running = futures.wait(running, None if is_full else seconds, futures.FIRST_COMPLETED)
                for future in done:
                    future.result()
            for future in running:
                future.result()

    def stop(self) -> None:
        """Ends `run` or the loop after the current deliveries. Any thread or signal handler may call it."""
        self._subscription.is_stopped = True

    def __enter__(self) -> Self:
        self._session.stack.enter_context(self._renewing())
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._session.stack:
            self._finish_current(error)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        if not self._session.is_active:
            raise RuntimeError(
                "iterate inside `with client.consume(...) as deliveries:`, in the process that entered it"
            )
        self._finish_current(None)
        while not self._subscription.is_stopped:
            claimed = self._claim(1)
            if claimed.deliveries:
                self._session.current = claimed.deliveries[0]
                return self._session.current
            if claimed.is_idle:
                break
        raise StopIteration

    @property
    def _session(self) -> _Session:
        return self._sessions.get()

    def _claim(self, count: int) -> Claimed[Delivery]:
        claim = self._subscription.claim(count, lambda row: decode(Delivery, row, _transport=self._transport))
        claimed = self._transport.run(claim)
        if claimed.pause:
            time.sleep(claimed.pause)
        if self._subscription.is_stopped:
            for delivery in claimed.deliveries:
                self._transport.run(self._session.leases.release(delivery))
            return Claimed([])
        for delivery in claimed.deliveries:
            self._session.leases.hold(delivery)
        self._session.wake.set()
        return claimed

    def _handle(self, handler: Callable[[Delivery], object], delivery: Delivery) -> None:
        process = current_process()
        try:
            result = handler(delivery)
        except BaseException as error:
            if current_process() != process:
                exit_child(error)
            is_shutdown = is_interrupt(error)
            self._transport.run(self._session.leases.finish(delivery, error, is_shutdown=is_shutdown))
            if not is_shutdown:
                log_failure(delivery, error)
            if is_shutdown or ends_worker(error):
                raise
            return
        if current_process() != process:
            exit_child(None)
        if inspect.iscoroutine(result):
            result.close()
            self._transport.run(self._session.leases.release(delivery))
            raise TypeError("the handler is async, so it has not run; use AsyncChronon")
        self._transport.run(self._session.leases.finish(delivery, None, is_shutdown=False))

    def _finish_current(self, error: BaseException | None) -> None:
        delivery = self._session.current
        self._session.current = None
        if delivery is not None:
            self._transport.run(self._session.leases.finish(delivery, error, is_shutdown=is_interrupt(error)))

    @contextmanager
    def _renewing(self) -> Iterator[None]:
        if self._session.is_active:
            raise RuntimeError("this consumer is in use; call either run() or `with`, once at a time")
        self._session.is_active = True
        process = current_process()
        thread = threading.Thread(target=self._renew, name="chronon-renewal", daemon=True)
        thread.start()
        try:
            yield
        finally:
            if current_process() == process:
                self._session.is_active = False
                self._session.wake.set()
                thread.join()

    def _renew(self) -> None:
        while self._session.is_active:
            self._session.wake.wait(self._session.leases.next_renewal_in())
            self._session.wake.clear()
            try:
                self._transport.run(self._session.leases.renew())
            except Exception:  # noqa: BLE001
                # The token function may raise anything, and may work at the next renewal.
                log.exception("cannot renew leases")
