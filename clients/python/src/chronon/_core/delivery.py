"""A delivery and the ways to settle it."""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime

from ..errors import LeaseLostError
from ..models import Event
from .exact_json import dumps
from .requests import Operation, Request
from .values import Fields, Span, path, payload, present, span

# A node keeps 512 bytes of a reason.
REASON_CHARACTERS_MAX = 512
# A node would cut the end, which in Python has the innermost frame and the message.
STACK_BYTES_MAX = 8 << 10


@dataclass
class Lease:
    renew_at: float = 0
    length_ms: int = 0
    """The shortest lease that a node has named. The group's lease may change during a delivery."""
    is_settled: bool = False
    """True once a settlement has begun, even if it fails: the handler has made its decision."""
    is_lost: bool = False
    is_cancelled: bool = False
    transaction_error: Exception | None = None
    """The error of its last transaction. The consumer then fails the delivery, and never acknowledges it."""
    on_settled: Callable[[], object] | None = None
    """Called before a settlement by the program, if another process renews the lease."""
    _watchers: list[Callable[[], object]] = field(default_factory=list)

    def begin_settlement(self) -> None:
        self.is_settled = True
        if self.on_settled is not None:
            self.on_settled()

    def lose(self, *, is_cancelled: bool) -> None:
        self.is_cancelled = is_cancelled
        self.is_lost = True
        for watcher in list(self._watchers):
            watcher()

    def watch(self, watcher: Callable[[], object]) -> None:
        """Calls the function once the lease is lost. In a race with the loss, it is called twice."""
        self._watchers.append(watcher)
        if self.is_lost:
            watcher()

    def wait_lost(self, seconds: float | None) -> bool:
        lost = threading.Event()
        self.watch(lost.set)
        try:
            return lost.wait(seconds)
        finally:
            self._watchers.remove(lost.set)


@dataclass(frozen=True)
class BaseDelivery(Event):
    delivery_id: str = field(repr=False)
    group: str
    attempt: int
    """The number of this attempt, from 1."""
    fencing_token: int
    """A number that grows with each attempt."""
    accepted: datetime
    lease_ms: int
    delivery_key: str | None = field(default=None, kw_only=True)
    """Names the event in all its attempts, also after a restore. Nodes before version 0.3.0 send none."""
    _lease: Lease = field(default_factory=Lease, init=False, repr=False, compare=False)

    @property
    def lease_lost(self) -> bool:
        """True once a node has refused a renewal, as after a cancel or a timeout. The work should then stop."""
        return self._lease.is_lost

    @property
    def cancelled(self) -> bool:
        """True if the lease is lost because the event was cancelled."""
        return self._lease.is_cancelled


def label_of(delivery: BaseDelivery) -> str:
    """Names a delivery in a log line."""
    task = delivery.meta.get("task")
    return f"event {delivery.id!r}" if task is None else f"call {delivery.id!r} of task {task!r}"


def ack(delivery: BaseDelivery, result: object) -> Operation[None]:
    # A result that is not JSON is refused before the delivery counts as settled.
    body = None if result is ... else dumps(payload("result", result))
    request = settlement(delivery.delivery_id, "ack", body)
    delivery._lease.begin_settlement()
    yield request


def settle(delivery: BaseDelivery, action: str, body: Fields | None = None) -> Operation[None]:
    delivery._lease.begin_settlement()
    yield settlement(delivery.delivery_id, action, body)


def release(delivery: BaseDelivery, retry_in: Span | None) -> Operation[None]:
    yield from settle(delivery, "release", present({"retry_in": span("retry_in", retry_in)}) or None)


def settlement(delivery_id: str, action: str, body: Fields | bytes | None) -> Request:
    route = path("deliveries", delivery_id, action)
    return Request("POST", route, body, done_if_repeated=LeaseLostError, awaits_token=True)


def fail(
    delivery: BaseDelivery, reason: str | None, retry_in: Span | None, give_up: bool, stack: str | None
) -> Operation[None]:
    yield from settle(delivery, "fail", failure_fields(reason, retry_in, give_up) | stack_fields(stack))


def failure_fields(reason: str | None, retry_in: Span | None = None, give_up: bool = False) -> Fields:
    if reason is not None:
        # The text of an exception may hold surrogates, which are not UTF-8.
        reason = reason[:REASON_CHARACTERS_MAX].encode(errors="replace").decode()
    return present({"reason": reason, "retry_in": span("retry_in", retry_in), "give_up": give_up or None})


def stack_fields(stack: str | None) -> Fields:
    if not stack:
        return {}
    return {"stack": stack.encode(errors="replace")[-STACK_BYTES_MAX:].decode(errors="ignore")}
