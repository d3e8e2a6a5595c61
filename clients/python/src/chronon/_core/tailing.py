"""The state of a tail: its server-sent events, its cursor and its reconnections."""

import json
import time
from collections.abc import Iterator

import httpx

from ..errors import ChrononError, UnavailableError
from ..models import Event
from . import problems, values
from .answers import about, foreign_answer
from .cluster import Attempts, Cluster
from .decoding import UNPARSED, decode
from .requests import Request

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
        self._buffer = bytearray()

    def connect(self) -> httpx.Request:
        if not self._is_retrying:
            self._attempts = Attempts(self._cluster, self._request)
        self.has_begun, self._is_retrying = True, False
        self._buffer.clear()
        self._healthy_from = float("inf")
        self._request.query["after"] = self.cursor
        return self._cluster.build(self._attempts.url, self._request)

    @staticmethod
    def is_stream(response: httpx.Response) -> bool:
        return response.is_success and "text/event-stream" in response.headers.get("content-type", "")

    def feed(self, chunk: bytes) -> Iterator[Event | None]:
        """Yields the events that the chunk completes, and None once the node is ready."""
        # Split bytes, because a payload may hold U+2028 and others at which `str` breaks lines.
        searched = max(0, len(self._buffer) - 1)
        self._buffer += chunk
        while (end := self._buffer.find(b"\n\n", searched)) >= 0:
            lines = self._buffer[:end].decode().split("\n")
            del self._buffer[: end + 2]
            searched = 0
            fields = {name: value for name, _, value in (line.partition(": ") for line in lines)}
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
            error = UnavailableError(f"{self._attempts.url} has closed the stream", "connection")
            error.retry = "elsewhere"
            raise error

    def failed(self, error: ChrononError | httpx.RequestError) -> float:
        """Returns the seconds to wait before connecting again, or raises."""
        if isinstance(error, httpx.RequestError):
            error = problems.from_transport(error, self._attempts.url)
        if time.monotonic() >= self._healthy_from:
            self._attempts = Attempts(self._cluster, self._request)
        self._is_retrying = True
        return self._attempts.failed(error)
