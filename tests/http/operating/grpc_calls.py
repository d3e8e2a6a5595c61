"""The least of HTTP/2 and protobuf that a gRPC call needs."""

import collections
import contextlib
import io
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import BinaryIO

from nodes import WAIT_SECONDS_MAX, Node

DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, END_HEADERS = 1, 4


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(fields: dict[int, int | bytes]) -> bytes:
    message = b""
    for number, value in fields.items():
        if isinstance(value, int):
            message += varint(number << 3) + varint(value)
        else:
            message += varint(number << 3 | 2) + varint(len(value)) + value
    return message


def decode(message: bytes) -> dict[int, list[bytes]]:
    """Reads a message whose fields are all texts or messages."""
    stream = io.BytesIO(message)

    def number() -> int:
        [byte] = stream.read(1)
        return byte if byte < 128 else byte & 127 | number() << 7

    fields = collections.defaultdict(list)
    while stream.tell() < len(message):
        values = fields[number() >> 3]
        values.append(stream.read(number()))
    return fields


def frame(kind: int, flags: int, payload: bytes) -> bytes:
    return struct.pack(">IBBI", len(payload), kind, flags, kind != SETTINGS)[1:] + payload


@dataclass(frozen=True)
class Stream:
    """A call in progress. Its messages must fit into HTTP/2's first window of 64 KiB."""

    link: socket.socket
    frames: BinaryIO

    def send(self, *messages: dict[int, int | bytes], flags: int = 0) -> None:
        body = b"".join(struct.pack(">BI", 0, len(request)) + request for request in map(encode, messages))
        self.link.sendall(frame(DATA, flags, body))

    def answer(self) -> bytes | None:
        """Returns the first short message, or None if the call is refused."""
        while True:
            length, kind, flags, _ = struct.unpack(">IBBI", b"\0" + self.frames.read(9))
            payload = self.frames.read(length)
            if kind == DATA or (kind == HEADERS and flags & END_STREAM):
                return payload[5:] if kind == DATA else None


@contextlib.contextmanager
def stream(node: Node, token: str, method: str, transaction: str = "") -> Iterator[Stream]:
    """Starts a call on a new connection."""
    texts = [":method", "POST", ":scheme", "http", ":path", f"/cronos_db.{method}", ":authority", "node"]
    texts += ["content-type", "application/grpc", "authorization", f"Bearer {token}"]
    if transaction:
        texts += ["chronon-transaction-id", transaction]
    headers = "".join(("" if n % 2 else "\0") + chr(len(text)) + text for n, text in enumerate(texts))
    host, port = node.grpc.split(":")
    with socket.create_connection((host, int(port)), WAIT_SECONDS_MAX) as link, link.makefile("rb") as frames:
        link.sendall(
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
            + frame(SETTINGS, 0, b"")
            + frame(HEADERS, END_HEADERS, headers.encode())
        )
        yield Stream(link, frames)


@contextlib.contextmanager
def call(
    node: Node, token: str, method: str, *messages: dict[int, int | bytes], transaction: str = ""
) -> Iterator[bytes | None]:
    """Yields the first short message of a call on a new connection, or None if the call is refused."""
    with stream(node, token, method, transaction) as started:
        started.send(*messages, flags=END_STREAM)
        yield started.answer()
