"""Renews the leases of a consumer from a thread, so that no handler can hold the renewals up."""

from .._core.cluster import log
from .._core.leases import Leases
from .alarm import Alarm
from .transport import Transport


def start_renewer(transport: Transport, leases: Leases) -> Alarm:
    """Set the alarm to the time that `Leases.hold` returns."""

    def renew() -> float:
        try:
            transport.run(leases.renew())
        except Exception:  # noqa: BLE001
            # The token function may raise anything, and may work at the next renewal.
            log.exception("cannot renew leases")
        return leases.next_renewal()

    return Alarm("chronon-renewal", renew)
