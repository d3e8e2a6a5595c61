"""Receives the deliveries that a node pushes to a subscription, and reconnects to other nodes."""

import threading
import time
import uuid
from collections.abc import Callable

from .._core import problems
from .._core.answers import about, foreign_answer
from .._core.cluster import Attempts, log
from .._core.decoding import UNPARSED
from .._core.exact_json import loads
from .._core.requests import Operation, Request
from .._core.subscription import OUTAGE_PAUSE_SECONDS
from .._core.tailing import HEALTHY_SECONDS_MIN, SILENCE_SECONDS_MAX
from .._core.values import Fields, path
from .._core.wire import EventReader
from ..errors import ChrononError, ConflictError, InvalidRequestError
from .connections import Stream
from .transport import Transport

FINISH_SECONDS_MAX = 3


class Feed:
    """One subscription. A node keeps at most `credits` of its deliveries open."""

    def __init__(
        self, transport: Transport, topic: str, group: str, worker: str, credits: int, options: Fields
    ) -> None:
        self.is_connected = False
        self._transport = transport
        self._topic = topic
        self._group = group
        self._id = uuid.uuid4().hex
        # With the same id, a later connection takes over the open deliveries.
        terms = {"topics": [topic], "subscription_id": self._id, "worker": worker, "credits": credits}
        self._body: Fields = UNPARSED | terms | {"options": options}
        self._request = Request(
            "POST",
            path("groups", group, "subscribe"),
            self._body,
            wait=SILENCE_SECONDS_MAX,
            is_own=about(topic=topic, group=group),
        )
        self._has_joined = False
        self._healthy_from = float("inf")
        self._stream: Stream | None = None
        self._finishing = threading.Event()
        self._is_closed = False

    def run(self, on_ready: Callable[[], None], on_delivery: Callable[[Fields], None]) -> None:
        """Returns after `finish` or `close`. Raises the errors that another attempt cannot mend."""
        attempts = Attempts(self._transport.cluster, self._request)
        while not self._finishing.is_set():
            self._healthy_from = float("inf")
            try:
                self._follow(attempts.url, on_ready, on_delivery)
            except Exception as error:  # noqa: BLE001
                if self._finishing.is_set():
                    return
                if time.monotonic() >= self._healthy_from:
                    attempts = Attempts(self._transport.cluster, self._request)
                try:
                    pause = _pause_after(attempts, error)
                except Exception as lasting:  # noqa: BLE001
                    pause = self._recover(lasting)
                    attempts = Attempts(self._transport.cluster, self._request)
                self._finishing.wait(pause)

    def finish(self) -> None:
        """Asks for no more deliveries. The node ends the stream once the open ones are settled."""
        self._finishing.set()
        if self.is_connected:
            self._transport.run(self._request_end())

    def close(self) -> None:
        """Ends the stream at once."""
        self._is_closed = True
        self._finishing.set()
        if stream := self._stream:
            stream.interrupt()

    def _follow(self, url: str, on_ready: Callable[[], None], on_delivery: Callable[[Fields], None]) -> None:
        reader = EventReader()
        with self._transport.http.stream(self._transport.cluster.build(url, self._request)) as stream:
            self._stream = stream
            try:
                for chunk in () if self._is_closed else stream:
                    for event in reader.feed(chunk):
                        self._handle(url, event, on_ready, on_delivery)
            finally:
                self.is_connected = False
                self._stream = None
        raise problems.closed_stream(url)

    def _handle(
        self,
        url: str,
        event: dict[str, str],
        on_ready: Callable[[], None],
        on_delivery: Callable[[Fields], None],
    ) -> None:
        match event.get("event"):
            case None if "data" in event:
                row = loads(event["data"])
                if not self._request.is_own(row):
                    raise foreign_answer(url, self._request.path)
                on_delivery(row)
            case "ready":
                self._has_joined = self._request.awaits_token = self.is_connected = True
                self._healthy_from = time.monotonic() + HEALTHY_SECONDS_MIN
                if self._finishing.is_set():
                    self.finish()
                on_ready()
            case "problem":
                raise problems.from_problem(loads(event["data"]))

    def _recover(self, error: Exception) -> float:
        """Returns the seconds to wait after a round of attempts, or raises the error."""
        if isinstance(error, InvalidRequestError | ConflictError) and "options" in self._body:
            log.warning("going on with the current options of consumer group %r: %s", self._group, error)
            del self._body["options"]
            return 0
        # Any other exception comes from the token function, which may work later.
        is_survivable = error.retry != "never" if isinstance(error, ChrononError) else self._has_joined
        if not is_survivable:
            raise error
        log.warning("cannot subscribe: %s", error)
        return OUTAGE_PAUSE_SECONDS

    def _request_end(self) -> Operation[None]:
        route = path("topics", self._topic, "groups", self._group, "subscriptions", self._id)
        try:
            yield Request(
                "DELETE",
                route,
                timeout_max=FINISH_SECONDS_MAX,
                retry_for_max=FINISH_SECONDS_MAX,
                is_abandoned=lambda: not self.is_connected,
            )
        except ChrononError as error:
            if self.is_connected:
                log.warning("cannot end the subscription, so further deliveries are given back: %s", error)


def _pause_after(attempts: Attempts, error: Exception) -> float:
    if not isinstance(error, ChrononError):
        raise error
    return attempts.failed(error)
