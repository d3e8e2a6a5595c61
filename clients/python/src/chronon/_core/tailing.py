"""The state of a tail: its server-sent events, its cursor and its reconnections."""

import json
import time
from collections.abc import Iterator

from ..errors import ChrononError
from ..models import Event
from . import problems, values
from .answers import about, foreign_answer
from .cluster import Attempts, Cluster
from .decoding import UNPARSED, decode
from .requests import Request
from .wire import EventReader, Message

# A node sends a comment after 15 s of silence.
SILENCE_SECONDS_MAX = 20
# A shorter connection counts as a failed attempt, unless it has brought an event.
HEALTHY_SECONDS_MIN = 1


class Tailing:
    def __init__(self, cluster: Cluster, topic: str, start: values.Time, after: str | None) -> None:
        self.cursor = after
        self.unavailable_partitions: list[int] = []
        self.has_begun = self.has_ended = False
        self._cluster = cluster
        query = UNPARSED | {"from": values.time("start", start)}
        path = values.path("topics", topic, "tail")
        self._request = Request(
            "GET", path, query=query, wait=SILENCE_SECONDS_MAX, is_own=about(topic=topic), is_aggregate=True
        )
        self._attempts = Attempts(cluster, self._request)
        self._healthy_from = float("inf")
        self._is_retrying = False
        self._reader = EventReader()

    def connect(self) -> Message:
        if not self._is_retrying:
            self._attempts = Attempts(self._cluster, self._request)
        self.has_begun, self._is_retrying = True, False
        self._reader = EventReader()
        self._healthy_from = float("inf")
        self._request.query["after"] = self.cursor
        return self._cluster.build(self._attempts.url, self._request)

    def feed(self, chunk: bytes) -> Iterator[Event | None]:
        """Yields the events that the chunk completes, and None once the node is ready."""
        for fields in self._reader.feed(chunk):
            match fields.get("event"):
                case "ready":
                    self.unavailable_partitions = []
                    self.cursor = fields.get("id", self.cursor)
                    self._request.awaits_token = True
                    self._healthy_from = time.monotonic() + HEALTHY_SECONDS_MIN
                    yield None
                case "outage":
                    self.unavailable_partitions = json.loads(fields["data"])["unavailable_partitions"]
                case "end":
                    self.has_ended = True
                case "problem":
                    raise problems.from_problem(json.loads(fields["data"]))
                case None if "data" in fields:
                    row = json.loads(fields["data"])
                    if not self._request.is_own(row):
                        raise foreign_answer(self._attempts.url, self._request.path)
                    self.cursor = fields.get("id", self.cursor)
                    self._healthy_from = 0
                    yield decode(Event, row)

    def check_ended(self) -> None:
        if not self.has_ended:
            raise problems.closed_stream(self._attempts.url)

    def failed(self, error: ChrononError) -> float:
        """Returns the seconds to wait before connecting again, or raises."""
        if time.monotonic() >= self._healthy_from:
            self._attempts = Attempts(self._cluster, self._request)
        self._is_retrying = True
        return self._attempts.failed(error)
