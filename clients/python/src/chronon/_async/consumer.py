"""Consumes events with asyncio. A task renews the leases."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from inspect import isawaitable
from typing import Self

from .._core.cluster import log
from .._core.decoding import decode
from .._core.delivery import BaseDelivery, fail, settle
from .._core.subscription import OUTAGE_PAUSE_SECONDS, Subscription, check_concurrency, log_failure
from .._core.values import Span
from .transport import Transport


@dataclass(frozen=True)
class AsyncDelivery(BaseDelivery):
    """An event that this consumer holds. The consumer settles it unless you do."""

    _transport: Transport = field(repr=False, compare=False)

    async def ack(self) -> None:
        """Marks the event as processed. Raises `LeaseLostError` if it is too late."""
        await self._transport.run(settle(self, "ack"))

    async def fail(
        self, reason: str | None = None, *, retry_in: Span | None = None, give_up: bool = False
    ) -> None:
        """Has the event retried after the backoff or `retry_in`, or with `give_up` dead-lettered."""
        await self._transport.run(fail(self, reason, retry_in, give_up))

    async def release(self) -> None:
        """Gives the event back without using an attempt."""
        await self._transport.run(settle(self, "release"))


Handler = Callable[[AsyncDelivery], Awaitable[object] | None]


class AsyncConsumer:
    """The asyncio form of `Consumer`. A handler that blocks the event loop also blocks renewals."""

    def __init__(self, transport: Transport, subscription: Subscription) -> None:
        self._transport, self._subscription = transport, subscription
        self._wake = asyncio.Event()
        self._is_active = False
        self._current: AsyncDelivery | None = None
        self._stack = AsyncExitStack()

    async def run(self, handler: Handler, *, concurrency: int = 1) -> None:
        """Calls the handler for each delivery until `stop`, in up to `concurrency` tasks.

        A return acknowledges the delivery. An exception is logged, and fails the delivery. Cancelling
        the call cancels the handlers and releases their deliveries.
        """
        check_concurrency(concurrency)
        running: set[asyncio.Task[None]] = set()
        async with self._renewing():
            try:
                await self._dispatch(handler, concurrency, running)
            except asyncio.CancelledError:
                for task in running:
                    task.cancel()
                raise
            finally:
                await asyncio.gather(*running, return_exceptions=True)
        _reap(running)

    def stop(self) -> None:
        """Ends `run` or the loop after the current deliveries."""
        self._subscription.is_stopped = True

    async def __aenter__(self) -> Self:
        await self._stack.enter_async_context(self._renewing())
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        async with self._stack:
            await self._finish_current(error)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> AsyncDelivery:
        if not self._is_active:
            raise RuntimeError("iterate inside `async with client.consume(...) as deliveries:`")
        await self._finish_current(None)
        while not self._subscription.is_stopped:
            if deliveries := await self._claim(1):
                self._current = deliveries[0]
                return self._current
            if self._subscription.until_idle:
                break
        raise StopAsyncIteration

    async def _dispatch(self, handler: Handler, concurrency: int, running: set[asyncio.Task[None]]) -> None:
        while not self._subscription.is_stopped:
            deliveries = await self._claim(concurrency - len(running))
            is_idle = not deliveries and self._subscription.until_idle
            if is_idle and not running:
                return
            running.update(asyncio.create_task(self._handle(handler, each)) for each in deliveries)
            if is_idle or len(running) == concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            _reap(running)

    async def _claim(self, count: int) -> list[AsyncDelivery]:
        rows = await self._transport.run(self._subscription.claim(count))
        if rows is None and not self._subscription.is_stopped:
            await asyncio.sleep(OUTAGE_PAUSE_SECONDS)
        deliveries = [decode(AsyncDelivery, row, _transport=self._transport) for row in rows or ()]
        if self._subscription.is_stopped:
            for delivery in deliveries:
                await self._transport.run(self._subscription.release(delivery))
            return []
        for delivery in deliveries:
            self._subscription.hold(delivery)
        self._wake.set()
        return deliveries

    async def _handle(self, handler: Handler, delivery: AsyncDelivery) -> None:
        try:
            if isawaitable(result := handler(delivery)):
                await result
        except BaseException as error:
            await self._transport.run(self._subscription.finish(delivery, error))
            if not isinstance(error, Exception):
                raise
            log_failure(delivery, error)
        else:
            await self._transport.run(self._subscription.finish(delivery, None))

    async def _finish_current(self, error: BaseException | None) -> None:
        delivery, self._current = self._current, None
        if delivery is not None:
            await self._transport.run(self._subscription.finish(delivery, error))

    @asynccontextmanager
    async def _renewing(self) -> AsyncIterator[None]:
        if self._is_active:
            raise RuntimeError("this consumer is in use; call either run() or `async with`, once at a time")
        self._is_active = True
        task = asyncio.create_task(self._renew())
        try:
            yield
        finally:
            self._is_active = False
            self._wake.set()
            await task

    async def _renew(self) -> None:
        while self._is_active:
            # The timeout is the signal to renew.
            with suppress(TimeoutError):
                await asyncio.wait_for(self._wake.wait(), self._subscription.next_renewal_in())
            self._wake.clear()
            try:
                await self._transport.run(self._subscription.renew())
            except Exception:  # noqa: BLE001
                # The token function may raise anything, and may work at the next renewal.
                log.exception("cannot renew leases")


def _reap(running: set[asyncio.Task[None]]) -> None:
    for task in [task for task in running if task.done()]:
        running.remove(task)
        task.result()
