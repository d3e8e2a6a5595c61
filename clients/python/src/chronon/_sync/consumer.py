"""Consumes events with blocking I/O. A thread renews the leases."""

import inspect
import queue
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Self

from .._core.decoding import decode
from .._core.delivery import BaseDelivery, ack, fail, release
from .._core.failures import ends_worker, is_interrupt
from .._core.forks import PerProcess, current_process, exit_child
from .._core.leases import Leases, log_failure
from .._core.settlements import Settlement
from .._core.subscription import POLL_SECONDS, Claimed, Subscription, check_concurrency
from .._core.values import Span
from .alarm import Alarm
from .renewer import start_renewer
from .settler import Settler
from .transport import Transport


@dataclass(frozen=True)
class Delivery(BaseDelivery):
    """An event that this consumer holds. The consumer settles it unless you do."""

    _transport: Transport = field(repr=False, compare=False)

    def ack(self, result: object = ...) -> None:
        """Marks the event as processed. Raises `LeaseLostError` if it is too late.

        `events.outcome` returns the `result`, which is `str`, `bytes` or a JSON value of up to 64 KiB.
        """
        self._transport.run(ack(self, result))

    def fail(
        self,
        reason: str | None = None,
        *,
        retry_in: Span | None = None,
        give_up: bool = False,
        stack: str | None = None,
    ) -> None:
        """Has the event retried after the backoff or `retry_in`, or with `give_up` dead-lettered."""
        self._transport.run(fail(self, reason, retry_in, give_up, stack))

    def release(self, *, retry_in: Span | None = None) -> None:
        """Gives the event back without using an attempt. It comes again at once, or after `retry_in`."""
        self._transport.run(release(self, retry_in))

    def wait_lost(self, seconds: float | None = None) -> bool:
        """Sleeps until the lease is lost or the time has passed, and returns `lease_lost`."""
        return self._lease.wait_lost(seconds)


Handler = Callable[[Delivery], object]


class _Progress:
    """Counts the deliveries that the threads of one `run` have not settled."""

    def __init__(self) -> None:
        self.open_count = 0
        self.reports: queue.SimpleQueue[int | BaseException] = queue.SimpleQueue()
        """Each is a number of settled deliveries, or an exception that ends the run."""

    def wait(self, seconds: float | None) -> None:
        """Waits for one report, and reads all."""
        with suppress(queue.Empty):
            report = self.reports.get(timeout=seconds)
            while isinstance(report, int):
                self.open_count -= report
                report = self.reports.get_nowait()
            raise report


@dataclass
class _Session:
    """The state of a consumer in one process. A forked child finds the consumer closed and empty."""

    leases: Leases = field(default_factory=Leases)
    stack: ExitStack = field(default_factory=ExitStack)
    renewer: Alarm | None = None
    """Set while the consumer is in use."""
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
        with self._renewing():
            if concurrency == 1:
                self._run_in_turn(handler)
            else:
                self._run_in_threads(handler, concurrency)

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
        if self._session.renewer is None:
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
        assert self._session.renewer is not None
        for delivery in claimed.deliveries:
            self._session.renewer.set(self._session.leases.hold(delivery))
        return claimed

    def _run_in_turn(self, handler: Handler) -> None:
        while not self._subscription.is_stopped:
            claimed = self._claim(1)
            if claimed.is_idle:
                break
            for delivery in claimed.deliveries:
                settlement, fatal_error = self._handle(handler, delivery)
                if settlement is not None:
                    self._transport.run(self._session.leases.send([settlement]))
                if fatal_error is not None:
                    raise fatal_error

    def _run_in_threads(self, handler: Handler, concurrency: int) -> None:
        progress = _Progress()
        settler = Settler(self._transport, self._session.leases, progress.reports.put)

        def work(delivery: Delivery) -> None:
            try:
                settlement, fatal_error = self._handle(handler, delivery)
                if fatal_error is not None:
                    progress.reports.put(fatal_error)
                if settlement is None:
                    progress.reports.put(1)
                else:
                    settler.submit(settlement)
            except BaseException as error:  # noqa: BLE001
                progress.reports.put(error)

        with ThreadPoolExecutor(concurrency, "chronon-handler") as pool:
            while not self._subscription.is_stopped:
                claimed = self._claim(concurrency - progress.open_count)
                # A handler that has finished during the claim still counts: it may have made an event ready.
                if claimed.is_idle and not progress.open_count:
                    break
                progress.open_count += len(claimed.deliveries)
                for delivery in claimed.deliveries:
                    pool.submit(work, delivery)
                seconds = POLL_SECONDS if claimed.is_idle else 0
                progress.wait(None if progress.open_count == concurrency else seconds)
        progress.wait(0)

    def _handle(self, handler: Handler, delivery: Delivery) -> tuple[Settlement | None, BaseException | None]:
        """Returns the settlement to send, and the exception that then ends `run`."""
        process = current_process()
        leases = self._session.leases
        try:
            result = handler(delivery)
        except BaseException as error:  # noqa: BLE001
            if current_process() != process:
                exit_child(error)
            is_shutdown = is_interrupt(error)
            if not is_shutdown:
                log_failure(delivery, error)
            fatal_error = error if is_shutdown or ends_worker(error) else None
            return leases.conclude(delivery, error, is_shutdown=is_shutdown), fatal_error
        if current_process() != process:
            exit_child(None)
        if inspect.iscoroutine(result):
            result.close()
            misuse = TypeError("the handler is async, so it has not run; use AsyncChronon")
            return leases.conclude(delivery, None, is_shutdown=True), misuse
        return leases.conclude(delivery, None, is_shutdown=False), None

    def _finish_current(self, error: BaseException | None) -> None:
        delivery = self._session.current
        self._session.current = None
        if delivery is not None:
            self._transport.run(self._session.leases.finish(delivery, error, is_shutdown=is_interrupt(error)))

    @contextmanager
    def _renewing(self) -> Iterator[None]:
        if self._session.renewer is not None:
            raise RuntimeError("this consumer is in use; call either run() or `with`, once at a time")
        process = current_process()
        renewer = start_renewer(self._transport, self._session.leases)
        self._session.renewer = renewer
        try:
            yield
        finally:
            if current_process() == process:
                self._session.renewer = None
                renewer.stop()
                renewer.join()
