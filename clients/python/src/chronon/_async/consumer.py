"""Consumes events with asyncio. A thread renews the leases."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Self

from .._core.decoding import decode
from .._core.delivery import BaseDelivery, ack, fail, release
from .._core.failures import is_interrupt
from .._core.forks import PerProcess, current_process
from .._core.leases import Leases
from .._core.subscription import POLL_SECONDS, Claimed, Subscription, check_concurrency
from .._core.values import Span
from .._sync.alarm import Alarm
from .._sync.renewer import start_renewer
from .._sync.transport import Transport as BlockingTransport
from .handlers import Handlers, cause_of_cancellation, handled, watch_cancellation
from .transport import Transport


@dataclass(frozen=True)
class AsyncDelivery(BaseDelivery):
    """An event that this consumer holds. The consumer settles it unless you do."""

    _transport: Transport = field(repr=False, compare=False)

    async def ack(self, result: object = ...) -> None:
        """Marks the event as processed. Raises `LeaseLostError` if it is too late.

        `events.outcome` returns the `result`, which is `str`, `bytes` or a JSON value of up to 64 KiB.
        """
        await self._transport.run(ack(self, result))

    async def fail(
        self,
        reason: str | None = None,
        *,
        retry_in: Span | None = None,
        give_up: bool = False,
        stack: str | None = None,
    ) -> None:
        """Has the event retried after the backoff or `retry_in`, or with `give_up` dead-lettered."""
        await self._transport.run(fail(self, reason, retry_in, give_up, stack))

    async def release(self, *, retry_in: Span | None = None) -> None:
        """Gives the event back without using an attempt. It comes again at once, or after `retry_in`."""
        await self._transport.run(release(self, retry_in))


Handler = Callable[[AsyncDelivery], Awaitable[object] | None]


@dataclass
class _Session:
    """The state of a consumer in one process. A forked child finds the consumer closed and empty."""

    leases: Leases = field(default_factory=Leases)
    stack: AsyncExitStack = field(default_factory=AsyncExitStack)
    renewer: Alarm | None = None
    """Set while the consumer is in use."""
    current: AsyncDelivery | None = None
    is_cancelled: Callable[[], bool] = lambda: False


class AsyncConsumer:
    """The asyncio form of `Consumer`."""

    def __init__(self, transport: Transport, subscription: Subscription) -> None:
        self._transport, self._subscription = transport, subscription
        self._sessions = PerProcess(_Session)

    async def run(self, handler: Handler, *, concurrency: int = 1) -> None:
        """Calls the handler for each delivery until `stop`, in up to `concurrency` tasks.

        A return acknowledges the delivery. An exception is logged, and fails the delivery. Cancelling
        the call cancels the handlers and releases their deliveries.
        """
        check_concurrency(concurrency)
        async with self._renewing():
            handlers = Handlers(self._transport, self._session.leases, handler)
            try:
                await self._dispatch(handlers, concurrency)
            except (asyncio.CancelledError, KeyboardInterrupt, SystemExit):
                handlers.interrupt()
                raise
            finally:
                await handlers.drain()
        if handlers.fatal_error is not None:
            raise handlers.fatal_error

    def stop(self) -> None:
        """Ends `run` or the loop after the current deliveries."""
        self._subscription.is_stopped = True

    async def __aenter__(self) -> Self:
        await self._session.stack.enter_async_context(self._renewing())
        self._session.is_cancelled = watch_cancellation()
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        async with self._session.stack:
            await self._finish_current(error)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> AsyncDelivery:
        if self._session.renewer is None:
            raise RuntimeError(
                "iterate inside `async with client.consume(...) as deliveries:`, in the process that entered it"
            )
        await self._finish_current(None)
        while not self._subscription.is_stopped:
            claimed = await self._claim(1)
            if claimed.deliveries:
                self._session.current = claimed.deliveries[0]
                handled.set(self._session.current)
                return self._session.current
            if claimed.is_idle:
                break
        raise StopAsyncIteration

    async def _dispatch(self, handlers: Handlers[AsyncDelivery], concurrency: int) -> None:
        while not self._subscription.is_stopped and handlers.fatal_error is None:
            claimed = await self._claim(concurrency - len(handlers))
            # A handler that has finished during the claim still counts: it may have made an event ready.
            if claimed.is_idle and not handlers:
                return
            for delivery in claimed.deliveries:
                handlers.start(delivery)
            seconds = POLL_SECONDS if claimed.is_idle else 0
            await handlers.wait(None if len(handlers) == concurrency else seconds)

    @property
    def _session(self) -> _Session:
        return self._sessions.get()

    async def _claim(self, count: int) -> Claimed[AsyncDelivery]:
        claim = self._subscription.claim(
            count, lambda row: decode(AsyncDelivery, row, _transport=self._transport)
        )
        claimed = await self._transport.run(claim)
        if claimed.pause:
            await asyncio.sleep(claimed.pause)
        if self._subscription.is_stopped:
            for delivery in claimed.deliveries:
                await self._transport.run(self._session.leases.release(delivery))
            return Claimed([])
        assert self._session.renewer is not None
        for delivery in claimed.deliveries:
            self._session.renewer.set(self._session.leases.hold(delivery))
        return claimed

    async def _finish_current(self, error: BaseException | None) -> None:
        delivery = self._session.current
        self._session.current = None
        if delivery is not None:
            if isinstance(error, asyncio.CancelledError):
                error = await cause_of_cancellation(delivery) or error
            is_cancelled = isinstance(error, asyncio.CancelledError) and self._session.is_cancelled()
            is_shutdown = is_cancelled or is_interrupt(error)
            await self._transport.run(self._session.leases.finish(delivery, error, is_shutdown=is_shutdown))

    @asynccontextmanager
    async def _renewing(self) -> AsyncIterator[None]:
        if self._session.renewer is not None:
            raise RuntimeError("this consumer is in use; call either run() or `async with`, once at a time")
        process = current_process()
        renewer = start_renewer(BlockingTransport(self._transport.cluster), self._session.leases)
        self._session.renewer = renewer
        try:
            yield
        finally:
            if current_process() == process:
                self._session.renewer = None
                # The thread has connections of its own, so it can end without blocking the event loop.
                renewer.stop()
