#!/usr/bin/env python3
"""Counts a node's instructions per event with callgrind, and compares them with a budget.

One `serve --dev` node accepts events in batches over gRPC, delivers them, and takes their
acknowledgements. The client works in lockstep, so batching does not depend on the machine's speed.
The result is the difference between a long and a short run, in which start-up and shutdown cancel.
"""

import argparse
import http.client
import json
import os
import platform
import re
import select
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

BUDGET = Path(__file__).with_name("instructions.json")
# The fraction by which a count may exceed the budget.
TOLERANCE = 0.05
BATCH = 100
SHORT_BATCHES, LONG_BATCHES = 10, 60
PAYLOAD = b"7" * 256
TOPIC = b"bench"
# The limit for start-up, for each response, and for shutdown.
TIMEOUT_S = 120

# Frame types, flags and settings of HTTP/2 (RFC 9113).
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
ACK, END_STREAM, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE = 4
WINDOW_DEFAULT, WINDOW_MAX, FRAME_BYTES_MAX = 65_535, 2**31 - 1, 16_384


class Failure(Exception):
    """The count could not be taken."""


class Grpc:
    """A minimal gRPC client, which needs no package. It does not decode response headers."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")
        self.next_stream = 1
        self.initial_window = WINDOW_DEFAULT
        # For each stream, the window updates minus the bytes sent. Stream 0 is the connection.
        self.credit: defaultdict[int, int] = defaultdict(int)
        self.received: defaultdict[int, bytearray] = defaultdict(bytearray)
        self.answered: set[int] = set()
        self.ended: set[int] = set()
        self.socket.sendall(
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
            + frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, WINDOW_MAX))
            + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW_MAX - WINDOW_DEFAULT))
        )

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def call(self, method: str, request: bytes) -> bytes:
        stream = self.open(method)
        self.send(stream, [request], END_STREAM)
        return self.receive(stream)

    def open(self, method: str) -> int:
        stream, self.next_stream = self.next_stream, self.next_stream + 2
        headers = {":method": "POST", ":scheme": "http", ":path": method, ":authority": "localhost"}
        headers |= {"content-type": "application/grpc", "te": "trailers"}
        # HPACK literals without indexing. Every string is shorter than 127 bytes.
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items())
        self.socket.sendall(frame(HEADERS, END_HEADERS, stream, block.encode()))
        return stream

    def send(self, stream: int, messages: list[bytes], flags: int = 0) -> None:
        """Sends the messages in one write. Together they must fit the node's window."""
        data = b"".join(struct.pack(">BI", 0, len(message)) + message for message in messages)
        while min(WINDOW_DEFAULT + self.credit[0], self.initial_window + self.credit[stream]) < len(data):
            self.read_frame()
        self.credit[0] -= len(data)
        self.credit[stream] -= len(data)
        *first, last = (data[at : at + FRAME_BYTES_MAX] for at in range(0, len(data), FRAME_BYTES_MAX))
        frames = [frame(DATA, 0, stream, piece) for piece in first]
        self.socket.sendall(b"".join(frames) + frame(DATA, flags, stream, last))

    def await_headers(self, stream: int) -> None:
        while stream not in self.answered:
            self.read_frame()

    def receive(self, stream: int) -> bytes:
        data = self.received[stream]
        while len(data) < (end := 5 + int.from_bytes(data[1:5])):
            if stream in self.ended:
                raise Failure(f"the node ended gRPC stream {stream} without a response")
            self.read_frame()
        message = bytes(data[5:end])
        del data[:end]
        return message

    def read_frame(self) -> None:
        head = self.reader.read(9)
        if len(head) < 9 or head[3] == GOAWAY:
            raise Failure("the node closed the gRPC connection")
        kind, flags, stream = struct.unpack(">BBI", head[3:])
        body = self.reader.read(int.from_bytes(head[:3]))
        if kind == DATA:
            self.received[stream] += body
        elif kind == WINDOW_UPDATE:
            self.credit[stream] += int.from_bytes(body)
        elif kind == SETTINGS and not flags & ACK:
            settings = dict(struct.iter_unpack(">HI", body))
            self.initial_window = settings.get(INITIAL_WINDOW_SIZE, self.initial_window)
            self.socket.sendall(frame(SETTINGS, ACK, 0, b""))
        elif kind == PING and not flags & ACK:
            self.socket.sendall(frame(PING, ACK, 0, body))
        if kind in (HEADERS, RST_STREAM):
            self.answered.add(stream)
        if kind == RST_STREAM or (kind in (DATA, HEADERS) and flags & END_STREAM):
            self.ended.add(stream)


def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    return len(body).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + body


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    """Encodes a protobuf field. The numbers are those of `proto/`."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def decode(message: bytes) -> dict[int, int | bytes]:
    """Decodes a protobuf message that has only varint and length-delimited fields."""

    def take_varint(source: Iterator[int]) -> int:
        byte = next(source)
        return byte if byte < 128 else byte & 127 | take_varint(source) << 7

    fields: dict[int, int | bytes] = {}
    source = iter(message)
    for byte in source:
        key = byte if byte < 128 else byte & 127 | take_varint(source) << 7
        value = take_varint(source)
        fields[key >> 3] = bytes(next(source) for _ in range(value)) if key & 7 == 2 else value
    return fields


def event(number: int) -> bytes:
    """Returns an event that is due at once."""
    return field(1, b"bench-%08d" % number) + field(2, 1) + field(3, PAYLOAD) + field(4, TOPIC)


def work(client: Grpc, batches: int) -> None:
    """Publishes, receives and acknowledges each batch before the next, in one partition."""
    client.call("/cronos_db.ext.v1.TopicService/CreateTopic", field(1, TOPIC) + field(2, 1))
    deliveries = client.open("/cronos_db.EventService/Subscribe")
    # Spare credits keep a batch from being granted in parts.
    client.send(deliveries, [field(1, b"bench") + field(2, TOPIC) + field(5, 10 * BATCH)])
    client.await_headers(deliveries)
    acks = client.open("/cronos_db.EventService/Ack")
    for first in range(0, batches * BATCH, BATCH):
        events = b"".join(field(1, event(number)) for number in range(first, first + BATCH))
        answer = decode(client.call("/cronos_db.EventService/PublishBatch", events))
        if answer.get(3) != BATCH:
            raise Failure(f"the node refused a batch: {answer.get(2)!r}")
        ids = [decode(client.receive(deliveries))[2] for _ in range(BATCH)]
        client.send(acks, [field(2, delivery_id) + field(3, 1) for delivery_id in ids])
        for _ in ids:
            answer = decode(client.receive(acks))
            if not answer.get(1):
                raise Failure(f"the node refused an acknowledgement: {answer.get(2)!r}")


def await_node(node: subprocess.Popen[bytes]) -> tuple[str, int]:
    """Waits until the node is ready, and returns its gRPC address."""
    assert node.stdout is not None
    deadline = time.monotonic() + TIMEOUT_S
    if not select.select([node.stdout], [], [], TIMEOUT_S)[0] or not (line := node.stdout.readline()):
        raise Failure("the node did not start")
    addresses = json.loads(line)
    while time.monotonic() < deadline:
        probe = http.client.HTTPConnection(addresses["http"], timeout=TIMEOUT_S)
        probe.request("GET", "/readyz")
        status = probe.getresponse().status
        probe.close()
        if status == 200:
            host, port = addresses["grpc"].split(":")
            return host, int(port)
        time.sleep(0.25)
    raise Failure(f"the node is not ready after {TIMEOUT_S} s")


def count(chronon: Path, batches: int, profile: Path) -> int:
    """Returns the instructions of a node's whole run, in all its threads."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("CHRONON_", "MIMALLOC_", "OTEL_", "VALGRIND_OPTS"))
    }
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w+") as log:
        command = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={profile}", str(chronon)]
        # Valgrind does not model io_uring.
        command += ["-o", "json", "serve", "--dev", "--disk", "sync", "--data-dir", f"{folder}/data"]
        command += [f"--{port}=127.0.0.1:0" for port in ("grpc", "http", "requests")]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=log) as node:
            try:
                client = Grpc(await_node(node))
                work(client, batches)
                client.close()
                node.terminate()
                node.wait(TIMEOUT_S)
            except (Failure, OSError, subprocess.TimeoutExpired) as error:
                raise Failure(f"{error}; the node's log:\n{Path(log.name).read_text()}") from error
            finally:
                node.kill()
    total = re.search(rb"^(?:summary|totals): (\d+)", profile.read_bytes(), re.MULTILINE)
    if total is None:
        raise Failure(f"callgrind wrote no total to {profile}")
    return int(total[1])


def measure(chronon: Path, profile: Path | None) -> int:
    if shutil.which("valgrind") is None:
        raise Failure("valgrind is missing; install it with `apt-get install valgrind`")
    with tempfile.TemporaryDirectory() as folder:
        short = count(chronon, SHORT_BATCHES, Path(folder, "short"))
        long = count(chronon, LONG_BATCHES, profile or Path(folder, "long"))
    return (long - short) // ((LONG_BATCHES - SHORT_BATCHES) * BATCH)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronon", type=Path, help="a release build of chronon")
    parser.add_argument("--record", action="store_true", help=f"write the count to {BUDGET.name}")
    parser.add_argument("--profile", type=Path, help="keep callgrind's output of the long run in this file")
    args = parser.parse_args()
    budgets: dict[str, int] = json.loads(BUDGET.read_text()) if BUDGET.exists() else {}
    machine = platform.machine()
    each = measure(args.chronon.resolve(), args.profile)
    print(f"{each} instructions to publish, deliver and acknowledge an event")
    if args.record:
        BUDGET.write_text(json.dumps(budgets | {machine: each}, indent=2, sort_keys=True) + "\n")
        return
    if machine not in budgets:
        raise Failure(f"{BUDGET.name} has no budget for {machine}; run this script with --record")
    budget = budgets[machine]
    print(f"{each / budget:.3f} of the budget of {budget}")
    if each > budget * (1 + TOLERANCE):
        raise Failure(f"that is over {TOLERANCE:.0%} too many; find the cause with --profile, or --record it")
    if each < budget * (1 - TOLERANCE):
        print("run this script with --record to keep the gain")


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"error: {failure}")
