"""Renews the leases of a consumer from a thread, so that no handler can hold the renewals up."""

import threading
from collections.abc import Callable
from contextlib import AbstractContextManager

from .._core.cluster import log
from .._core.leases import Leases
from .transport import Transport

Connect = Callable[[], AbstractContextManager[Transport]]


class Renewer:
    """Runs from its creation until `stop`."""

    def __init__(self, connect: Connect, leases: Leases) -> None:
        self._leases = leases
        self._wake = threading.Event()
        self._is_stopped = False
        self._thread = threading.Thread(target=self._run, args=[connect], name="chronon-renewal", daemon=True)
        self._thread.start()

    def wake(self) -> None:
        """Has the thread look at the leases again, because there are new ones."""
        self._wake.set()

    def stop(self) -> None:
        self._is_stopped = True
        self._wake.set()

    def join(self) -> None:
        """After `stop`, waits for a renewal that is under way."""
        self._thread.join()

    def _run(self, connect: Connect) -> None:
        with connect() as transport:
            while not self._is_stopped:
                self._wake.wait(self._leases.next_renewal_in())
                self._wake.clear()
                try:
                    transport.run(self._leases.renew())
                except Exception:  # noqa: BLE001
                    # The token function may raise anything, and may work at the next renewal.
                    log.exception("cannot renew leases")
