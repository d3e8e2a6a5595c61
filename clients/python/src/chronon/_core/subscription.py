"""The decisions of a consumer: what to claim, when to renew, and how to settle.

A consumer claims only as many deliveries as it can start at once, so none waits in a buffer.
"""

import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import TypedDict

from .._operations.groups import group_options
from ..errors import ChrononError, LeaseLostError
from . import problems
from .cluster import log
from .decoding import UNPARSED
from .delivery import BaseDelivery, fail, settle
from .requests import Operation, Request
from .values import Fields, Span, Time, path, present, strings

# A claim is never interrupted, because its deliveries would be lost until their leases end. So this
# is also the time that an idle consumer needs to stop.
POLL_SECONDS = 2
OUTAGE_PAUSE_SECONDS = 1.0
CONCURRENCY_MAX = 1000
RENEWALS_PER_LEASE = 3
RENEWAL_TIMEOUT_SECONDS_MIN = 1.0


class ConsumeOptions(TypedDict, total=False):
    """The options of `consume`. All but the first two must match the group, if it exists."""

    until_idle: bool
    """End once no event is ready, instead of waiting for more."""
    worker: str
    """The name of this member of the group."""
    start: Time
    """The start of a new group: "earliest" (the default), "latest" or a time."""
    lease: Span
    """The time after which an attempt fails, if its consumer has died. The default is 30 s."""
    max_attempts: int
    """The attempts before an event becomes a dead letter. The default is no limit."""
    backoff: Span
    max_backoff: Span
    ordered: bool
    """Deliver the events of one key one at a time, in order."""
    filter: Mapping[str, str]
    """Pairs that the meta of an event must have."""


class Subscription:
    def __init__(
        self, topics: str | list[str] | tuple[str, ...], group: str, options: ConsumeOptions
    ) -> None:
        given: Fields = dict(options)
        if unknown := given.keys() - ConsumeOptions.__optional_keys__:
            raise TypeError(f"consume() got an unexpected keyword argument {min(unknown)!r}")
        self.until_idle: bool = given.pop("until_idle", False)
        self.is_stopped = False
        worker = given.pop("worker", None)
        self._body: Fields = UNPARSED | present({"worker": worker, "options": group_options(**given)})
        if isinstance(topics, str) and not topics.endswith("*"):
            self._path = path("topics", topics, "groups", group, "claim")
        else:
            self._path = path("groups", group, "claim")
            self._body["topics"] = strings(topics)
        has_prefix = any(topic.endswith("*") for topic in strings(topics))
        self._needs_start_time = has_prefix and given.get("start") == "latest"
        self._held: dict[str, BaseDelivery] = {}
        self._lock = threading.Lock()

    def claim(self, count: int) -> Operation[list[Fields] | None]:
        """Returns the rows of up to `count` deliveries, or None while the cluster is unavailable."""
        wait = 0 if self.until_idle else POLL_SECONDS
        try:
            if self._needs_start_time:
                yield from self._fix_start_time()
            body = self._body | {"count": count, "wait": f"{wait}s"}
            answer = yield Request("POST", self._path, body, wait=wait, is_abandoned=lambda: self.is_stopped)
        except ChrononError as error:
            if error.retry == "never" or self.until_idle:
                raise
            log.warning("cannot claim events: %s", error)
            return None
        rows: list[Fields] = answer["deliveries"]
        return rows

    def hold(self, delivery: BaseDelivery) -> None:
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
            results = zip(due, answer["results"], strict=True)
            refusals = [(each, problems.from_problem(of["problem"])) for each, of in results if not of["ok"]]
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
            review=review,
            is_abandoned=lambda: all(each._lease.is_settled for each in due),
        )
        try:
            yield request
        except ChrononError as error:
            log.warning("cannot renew %d leases: %s", len(due), error)

    def finish(self, delivery: BaseDelivery, error: BaseException | None) -> Operation[None]:
        """Acknowledges a delivery, or fails it after an exception, unless the program has settled it."""
        try:
            if cause := delivery._lease.transaction_error:
                # The transaction or the program may have ended the delivery already.
                with suppress(LeaseLostError):
                    yield from fail(delivery, f"{type(cause).__name__}: {cause}")
            if delivery._lease.is_settled:
                return
            if error is None:
                yield from settle(delivery, "ack")
            elif isinstance(error, Exception):
                yield from fail(delivery, f"{type(error).__name__}: {error}")
            else:
                # An interrupt or a cancellation is not the event's fault, so it uses no attempt.
                yield from settle(delivery, "release")
        except ChrononError as refusal:
            log.warning("cannot settle event %r, so it may be delivered again: %s", delivery.id, refusal)
        finally:
            self._drop(delivery)

    def release(self, delivery: BaseDelivery) -> Operation[None]:
        """Gives back a delivery that has arrived after the consumer was stopped."""
        return self.finish(delivery, GeneratorExit())

    def _fix_start_time(self) -> Operation[None]:
        """Replaces "latest", which would skip the first events of a topic that is created later."""
        clock = yield Request("GET", path("clock"), is_abandoned=lambda: self.is_stopped)
        self._body["options"]["from"] = clock["time"]
        self._needs_start_time = False

    def _drop(self, delivery: BaseDelivery) -> None:
        with self._lock:
            # A released delivery may have come back under the same id.
            if self._held.get(delivery.delivery_id) is delivery:
                del self._held[delivery.delivery_id]

    def _renewable(self) -> list[BaseDelivery]:
        with self._lock:
            return [each for each in self._held.values() if not (each._lease.is_settled or each.lease_lost)]


def check_concurrency(concurrency: int) -> None:
    if not 1 <= concurrency <= CONCURRENCY_MAX:
        raise ValueError(f"{concurrency=} must be between 1 and {CONCURRENCY_MAX}")


def log_failure(delivery: BaseDelivery, error: BaseException) -> None:
    log.error("the handler failed on event %r, attempt %d", delivery.id, delivery.attempt, exc_info=error)


def _renewal_period(delivery: BaseDelivery) -> float:
    return delivery.lease_ms / 1000 / RENEWALS_PER_LEASE
