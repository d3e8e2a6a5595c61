"""The calls that one worker holds: their leases, their timeouts and their settlements."""

import math
import threading
import time
from collections.abc import Callable
from typing import Self

from .._core.cluster import log
from .._core.decoding import decode
from .._core.delivery import label_of
from .._core.leases import Leases
from .._core.settlements import Settlement
from .._core.subscription import fail_undecodable
from .._core.values import Fields
from .._operations import clock
from .._sync.alarm import Alarm
from .._sync.consumer import Delivery
from .._sync.renewer import start_renewer
from .._sync.settler import Settler
from .._sync.transport import Transport
from ..errors import ChrononError
from . import policy
from .declarations import Declarations
from .policy import Ending, Failed, Over, Postponed, Terms, Unknown

Perform = Callable[[Delivery], Ending]


class Calls:
    """Its threads run until the end of its `with` block."""

    def __init__(self, transport: Transport, declarations: Declarations) -> None:
        self._transport = transport
        self._terms = policy.terms_by_task(declarations)
        self._leases = Leases()
        self._settler = Settler(transport, self._leases, lambda _: None)
        self._lock = threading.Lock()
        self._deadlines: dict[int, tuple[float, Delivery]] = {}
        self._renewer = start_renewer(transport, self._leases)
        self._timer = Alarm("chronon-timeouts", self._end_overdue)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.stop()
        self._leases.wait_answered()
        self._renewer.stop()

    def accept(self, row: Fields) -> Delivery | None:
        """Holds a delivery. Returns None for one that is held already, as after a reconnection."""
        if self._leases.is_open(row["delivery_id"]):
            return None
        try:
            delivery = decode(Delivery, row, _transport=self._transport)
        except (ValueError, TypeError, KeyError) as error:
            self._transport.run(fail_undecodable(row, error))
            return None
        self._renewer.set(self._leases.hold(delivery))
        terms = self._terms_of(delivery)
        if terms is not None and (timeout := terms.timeout_of(delivery)) is not None:
            deadline = time.monotonic() + timeout
            with self._lock:
                self._deadlines[id(delivery)] = (deadline, delivery)
            self._timer.set(deadline)
        return delivery

    def perform(self, delivery: Delivery, perform: Perform) -> Ending:
        """Runs a call, unless it may no longer run."""
        terms = self._terms_of(delivery)
        try:
            self._leases.wait_renewed()
            if delivery.lease_lost:
                return Over()
            if terms is not None and not terms.has_attempt(delivery, delivery.attempt):
                log.error("%s has no attempt left", label_of(delivery))
                return Failed(f"its task allows {terms.max_attempts} attempts, which are used", is_final=True)
            return perform(delivery)
        finally:
            self._disarm(delivery)

    def settle(self, delivery: Delivery, ending: Ending) -> None:
        if isinstance(ending, Unknown):
            ending = self._judge_unknown(delivery, ending)
        # A node takes a late settlement for a sign that the worker is too slow.
        if isinstance(ending, Over) or delivery.lease_lost:
            self._leases.forget(delivery)
        else:
            self._send(policy.settlement_of(delivery, ending, self._terms_of(delivery)))

    def release(self, delivery: Delivery) -> None:
        self._disarm(delivery)
        self._send(Settlement(delivery, "release"))

    def release_all(self) -> None:
        """Gives back the deliveries of the running calls, and waits for all settlements."""
        self._transport.run(self._leases.release_all())
        self._leases.wait_answered()

    def _terms_of(self, delivery: Delivery) -> Terms | None:
        return self._terms.get(delivery.meta.get("task", ""))

    def _send(self, wanted: Settlement) -> None:
        if settlement := self._leases.decide(wanted):
            self._settler.submit(settlement)

    def _disarm(self, delivery: Delivery) -> None:
        with self._lock:
            self._deadlines.pop(id(delivery), None)

    def _judge_unknown(self, delivery: Delivery, ending: Unknown) -> Postponed | Failed:
        try:
            age = self._transport.run(clock.now()) - (delivery.due or delivery.accepted)
            verdict = policy.judge_unknown(ending, age.total_seconds())
        except ChrononError as error:
            log.warning("cannot read the cluster's time: %s", error)
            verdict = policy.judge_unknown(ending, 0)
        if isinstance(verdict, Failed):
            log.error("giving up %s: %s", label_of(delivery), verdict.reason)
        else:
            log.warning("putting off %s for %.0f s: %s", label_of(delivery), verdict.seconds, ending.reason)
        return verdict

    def _end_overdue(self) -> float:
        now = time.monotonic()
        with self._lock:
            overdue = [delivery for deadline, delivery in self._deadlines.values() if deadline <= now]
            for delivery in overdue:
                del self._deadlines[id(delivery)]
            soonest = min((deadline for deadline, _ in self._deadlines.values()), default=math.inf)
        for delivery in overdue:
            self._time_out(delivery)
        return soonest

    def _time_out(self, delivery: Delivery) -> None:
        terms = self._terms_of(delivery)
        assert terms is not None
        reason = f"it has passed its timeout of {terms.timeout_of(delivery):g} s"
        log.error("%s has failed in attempt %d: %s", label_of(delivery), delivery.attempt, reason)
        if delivery.timeout is not None:
            # The node has ended this attempt already.
            self._leases.forget(delivery)
        elif settlement := self._leases.decide(policy.settlement_of(delivery, Failed(reason), terms)):
            # An outage must not delay the timeouts of other calls.
            threading.Thread(target=self._settler.submit, args=[settlement], daemon=True).start()
        if not delivery.lease_lost:
            delivery._lease.lose(is_cancelled=False)
