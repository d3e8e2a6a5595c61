"""One HTTP exchange, independent of the library that performs it."""

from collections.abc import Mapping
from typing import NamedTuple


class Message(NamedTuple):
    """A request to one node."""

    method: str
    url: str
    """The base URL of the node."""
    target: str
    """The path below that URL, with the query."""
    headers: dict[str, str]
    body: bytes | None
    connect_seconds: float
    read_seconds: float | None


class Reply(NamedTuple):
    url: str
    status: int
    headers: Mapping[str, str]
    """The names are in lower case."""
    body: bytes

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


def is_event_stream(status: int, content_type: str) -> bool:
    return status == 200 and "text/event-stream" in content_type


class EventReader:
    """Splits a stream of server-sent events."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, chunk: bytes) -> list[dict[str, str]]:
        """Returns the fields of each event that the chunk completes."""
        # Split bytes, because a payload may hold U+2028 and others at which `str` breaks lines.
        searched = max(0, len(self._buffer) - 1)
        self._buffer += chunk
        end = self._buffer.rfind(b"\n\n", searched)
        if end < 0:
            return []
        events = self._buffer[:end].decode().split("\n\n")
        del self._buffer[: end + 2]
        return [_fields(event) for event in events]


def _fields(event: str) -> dict[str, str]:
    return {name: value for name, _, value in (line.partition(": ") for line in event.split("\n"))}
