"""The deliveries that an open consumer holds: their renewal and their settlement."""

import math
import threading
import time

from ..errors import ChrononError, LeaseLostError
from . import problems, settlements
from .answers import having, results
from .cluster import log
from .delivery import BaseDelivery, failure_fields, label_of, stack_fields
from .failures import reason_of, stack_of
from .requests import Operation, Request
from .settlements import Settlement
from .values import Fields, path

RENEWALS_PER_LEASE = 3
RENEWAL_TIMEOUT_SECONDS_MIN = 1.0
# A renewal that takes longer has met an outage, and must not hold up new calls.
RENEWAL_WAIT_SECONDS_MAX = 1.0


class Leases:
    def __init__(self) -> None:
        self._held: dict[str, BaseDelivery] = {}
        self._unanswered_count = 0
        self._lock = threading.Condition()
        self._renewal_ended = threading.Event()
        self._renewal_ended.set()
        self._renewal_deadline = 0.0

    @property
    def held_count(self) -> int:
        return len(self._held)

    def hold(self, delivery: BaseDelivery) -> float:
        """Returns the time of the delivery's first renewal."""
        delivery._lease.length_ms = delivery.lease_ms
        delivery._lease.renew_at = time.monotonic() + _renewal_period(delivery)
        with self._lock:
            self._held[delivery.delivery_id] = delivery
        return delivery._lease.renew_at

    def is_open(self, delivery_id: str) -> bool:
        delivery = self._held.get(delivery_id)
        return delivery is not None and not (delivery._lease.is_settled or delivery.lease_lost)

    def next_renewal(self) -> float:
        return min((delivery._lease.renew_at for delivery in self._renewable()), default=math.inf)

    def renew(self) -> Operation[None]:
        now, held = time.monotonic(), self._renewable()
        # Those that are nearly due share the request.
        due = [each for each in held if each._lease.renew_at <= now + _renewal_period(each) / 2]
        if not due:
            return
        for delivery in due:
            delivery._lease.renew_at = now + _renewal_period(delivery)

        def review(answer: Fields) -> None:
            pairs = list(zip(due, answer["results"], strict=True))
            for delivery, row in pairs:
                if lease_ms := row.get("lease_ms"):
                    delivery._lease.length_ms = min(delivery._lease.length_ms, lease_ms)
                    delivery._lease.renew_at = now + _renewal_period(delivery)
            refusals = [(each, problems.from_problem(row["problem"])) for each, row in pairs if not row["ok"]]
            for delivery, error in refusals:
                if error.retry == "never" and not (delivery._lease.is_settled or delivery.lease_lost):
                    log.warning("lost the lease of %s: %s", label_of(delivery), error)
                    delivery._lease.lose(is_cancelled=isinstance(error, LeaseLostError) and error.cancelled)
            for _, error in refusals:
                if error.retry != "never":
                    raise error

        request = Request(
            "POST",
            path("settlements"),
            {"settlements": [{"action": "renew", "delivery_id": each.delivery_id} for each in due]},
            # Leave a frozen node while there is time to renew on another.
            timeout_max=max(RENEWAL_TIMEOUT_SECONDS_MIN, min(map(_renewal_period, due))),
            # No other renewal starts while this one retries.
            retry_for_max=min(map(_renewal_period, held)),
            awaits_token=True,
            is_own=results([having("ok")] * len(due)),
            review=review,
            is_abandoned=lambda: all(each._lease.is_settled for each in due),
        )
        self._renewal_ended.clear()
        self._renewal_deadline = time.monotonic() + RENEWAL_WAIT_SECONDS_MAX
        try:
            yield request
        except ChrononError as error:
            log.warning("cannot renew %d leases: %s", len(due), error)
        finally:
            self._renewal_ended.set()

    def wait_renewed(self) -> None:
        """Lets a cancelled call learn of its end first, because the renewal that tells it also frees its place."""
        if not self._renewal_ended.is_set():
            self._renewal_ended.wait(max(0, self._renewal_deadline - time.monotonic()))

    def finish(
        self, delivery: BaseDelivery, error: BaseException | None, *, is_shutdown: bool
    ) -> Operation[None]:
        """Acknowledges a delivery, or fails it after an exception, unless the program has settled it."""
        if settlement := self.conclude(delivery, error, is_shutdown=is_shutdown):
            yield from self.send([settlement])

    def conclude(
        self, delivery: BaseDelivery, error: BaseException | None, *, is_shutdown: bool
    ) -> Settlement | None:
        """Ends the renewals of a delivery, and returns the settlement to `send`, if it needs one."""
        # This may run code of the program, so it needs to be outside the lock.
        return self.decide(_settlement_of(delivery, error, is_shutdown))

    def decide(self, wanted: Settlement) -> Settlement | None:
        """Does as `conclude`, for a given settlement. The first one of a delivery counts."""
        delivery = wanted.delivery
        lease = delivery._lease
        with self._lock:
            is_over = (lease.is_settled and not wanted.may_be_stale) or lease.is_cancelled
            settlement = None if is_over else wanted
            lease.is_settled = True
            if settlement is None:
                self._drop(delivery)
            else:
                self._unanswered_count += 1
        return settlement

    def forget(self, delivery: BaseDelivery) -> None:
        """Ends the renewals of a delivery that needs no settlement."""
        with self._lock:
            delivery._lease.is_settled = True
            self._drop(delivery)

    def send(self, batch: list[Settlement]) -> Operation[None]:
        try:
            yield from settlements.send(batch)
        finally:
            with self._lock:
                for settlement in batch:
                    self._drop(settlement.delivery)
                self._unanswered_count -= len(batch)
                self._lock.notify_all()

    def wait_answered(self) -> None:
        """Blocks until each concluded delivery is settled, or has failed to be."""
        with self._lock:
            self._lock.wait_for(lambda: self._unanswered_count == 0)

    def release(self, delivery: BaseDelivery) -> Operation[None]:
        """Gives back a delivery that no handler has worked on."""
        return self.finish(delivery, None, is_shutdown=True)

    def release_all(self) -> Operation[None]:
        """Gives back the deliveries whose handlers still run. Nothing settles them later."""
        releases = (self.conclude(each, None, is_shutdown=True) for each in self._renewable())
        if batch := [each for each in releases if each is not None]:
            log.warning("giving back %d events, which have not finished in time", len(batch))
            yield from self.send(batch)

    def _drop(self, delivery: BaseDelivery) -> None:
        # A released delivery may have come back under the same id.
        if self._held.get(delivery.delivery_id) is delivery:
            del self._held[delivery.delivery_id]

    def _renewable(self) -> list[BaseDelivery]:
        with self._lock:
            return [each for each in self._held.values() if not (each._lease.is_settled or each.lease_lost)]


def _settlement_of(delivery: BaseDelivery, error: BaseException | None, is_shutdown: bool) -> Settlement:
    if cause := delivery._lease.transaction_error:
        return Settlement(delivery, "fail", failure_fields(reason_of(cause)), may_be_stale=True)
    if is_shutdown:
        return Settlement(delivery, "release")
    if error is None:
        return Settlement(delivery, "ack")
    return Settlement(delivery, "fail", failure_fields(reason_of(error)), stack_fields(stack_of(error)))


def log_failure(delivery: BaseDelivery, error: BaseException) -> None:
    log.error("the handler failed on event %r, attempt %d", delivery.id, delivery.attempt, exc_info=error)


def _renewal_period(delivery: BaseDelivery) -> float:
    return delivery._lease.length_ms / 1000 / RENEWALS_PER_LEASE
