"""The deliveries that an open consumer holds: their renewal and their settlement."""

import threading
import time
from contextlib import suppress

from ..errors import ChrononError, LeaseLostError
from . import problems
from .answers import having, results
from .cluster import log
from .delivery import BaseDelivery, fail, settle
from .failures import reason_of
from .requests import Operation, Request
from .values import Fields, path

RENEWALS_PER_LEASE = 3
RENEWAL_TIMEOUT_SECONDS_MIN = 1.0


class Leases:
    def __init__(self) -> None:
        self._held: dict[str, BaseDelivery] = {}
        self._lock = threading.Lock()

    def hold(self, delivery: BaseDelivery) -> None:
        delivery._lease.length_ms = delivery.lease_ms
        delivery._lease.renew_at = time.monotonic() + _renewal_period(delivery)
        with self._lock:
            self._held[delivery.delivery_id] = delivery

    def next_renewal_in(self) -> float | None:
        soonest = min((delivery._lease.renew_at for delivery in self._renewable()), default=None)
        return None if soonest is None else max(0, soonest - time.monotonic())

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
                    delivery._lease.is_lost = True
                    log.warning("lost the lease of event %r: %s", delivery.id, error)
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
        try:
            yield request
        except ChrononError as error:
            log.warning("cannot renew %d leases: %s", len(due), error)

    def finish(
        self, delivery: BaseDelivery, error: BaseException | None, *, is_shutdown: bool
    ) -> Operation[None]:
        """Acknowledges a delivery, or fails it after an exception, unless the program has settled it."""
        try:
            if cause := delivery._lease.transaction_error:
                # The transaction or the program may have ended the delivery already.
                with suppress(LeaseLostError):
                    yield from fail(delivery, reason_of(cause))
            if delivery._lease.is_settled:
                return
            if is_shutdown:
                yield from settle(delivery, "release")
            elif error is None:
                yield from settle(delivery, "ack")
            else:
                yield from fail(delivery, reason_of(error))
        except Exception as refusal:  # noqa: BLE001
            # The token function may raise anything.
            log.warning("cannot settle event %r, so it may be delivered again: %s", delivery.id, refusal)
        finally:
            self._drop(delivery)

    def release(self, delivery: BaseDelivery) -> Operation[None]:
        """Gives back a delivery that no handler has worked on."""
        return self.finish(delivery, None, is_shutdown=True)

    def _drop(self, delivery: BaseDelivery) -> None:
        with self._lock:
            # A released delivery may have come back under the same id.
            if self._held.get(delivery.delivery_id) is delivery:
                del self._held[delivery.delivery_id]

    def _renewable(self) -> list[BaseDelivery]:
        with self._lock:
            return [each for each in self._held.values() if not (each._lease.is_settled or each.lease_lost)]


def log_failure(delivery: BaseDelivery, error: BaseException) -> None:
    log.error("the handler failed on event %r, attempt %d", delivery.id, delivery.attempt, exc_info=error)


def _renewal_period(delivery: BaseDelivery) -> float:
    return delivery._lease.length_ms / 1000 / RENEWALS_PER_LEASE
