"""A delivery and the ways to settle it."""

from dataclasses import dataclass, field
from datetime import datetime

from ..errors import LeaseLostError
from ..models import Event
from .requests import Operation, Request
from .values import Fields, Span, path, present, span

# A node keeps 512 bytes of a reason.
REASON_CHARACTERS_MAX = 512


@dataclass
class Lease:
    renew_at: float = 0
    length_ms: int = 0
    """The shortest lease that a node has named. The group's lease may change during a delivery."""
    is_settled: bool = False
    """True once a settlement has begun, even if it fails: the handler has made its decision."""
    is_lost: bool = False
    transaction_error: Exception | None = None
    """The error of its last transaction. The consumer then fails the delivery, and never acknowledges it."""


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
        """True once a node has refused a renewal. Another consumer may then have the event."""
        return self._lease.is_lost


def settle(delivery: BaseDelivery, action: str, body: Fields | None = None) -> Operation[None]:
    delivery._lease.is_settled = True
    yield settlement(delivery.delivery_id, action, body)


def settlement(delivery_id: str, action: str, body: Fields | None) -> Request:
    route = path("deliveries", delivery_id, action)
    return Request("POST", route, body, done_if_repeated=LeaseLostError, awaits_token=True)


def fail(
    delivery: BaseDelivery, reason: str | None, retry_in: Span | None = None, give_up: bool = False
) -> Operation[None]:
    if reason is not None:
        # The text of an exception may hold surrogates, which are not UTF-8.
        reason = reason[:REASON_CHARACTERS_MAX].encode(errors="replace").decode()
    body = {"reason": reason, "retry_in": span("retry_in", retry_in), "give_up": give_up or None}
    yield from settle(delivery, "fail", present(body))
