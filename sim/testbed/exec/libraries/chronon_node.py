"""A node for the stepped mode of `chronon-sim exec`.

The simulator gives the node one input at a time. A run repeats exactly if the node takes its time
from `Node.now`, its random numbers from the module `random`, and its storage from `Node.disk`.
"""

from __future__ import annotations

import binascii
import heapq
import itertools
import json
import math
import random
import struct
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

Body = dict[str, Any]


class Message(NamedTuple):
    src: str
    body: Body


Handler = Callable[[Message], object]
Action = Callable[[], object]

DISK_BYTES = 64 << 20
# A record starts with its checksum, its length and the salt of the process that wrote it.
_HEADER = struct.Struct("<III")


class Disk:
    """Storage that outlives the process. Use it either as a log of records or as bytes.

    A power loss keeps or loses each 512-byte sector that was written after the last completed sync.
    """

    def __init__(self, node: Node, contents: bytes, salt: int) -> None:
        self._node = node
        self._contents = bytearray(contents)
        self._salt = salt
        self._end = 0
        self._checksum = 0
        self.records: list[Any] = []
        """The records that the log held when the process started."""
        self._recover()

    def append(self, record: object) -> None:
        """Adds a JSON value to the log. A power loss keeps a prefix of the unsynced records."""
        payload = json.dumps(record).encode()
        checked = struct.pack("<II", len(payload), self._salt) + payload
        # Chained, salted checksums keep the records behind a torn one from ever coming back.
        self._checksum = binascii.crc32(checked, self._checksum)
        self.write(self._end, struct.pack("<I", self._checksum) + checked)
        self._end += _HEADER.size + len(payload)

    def sync(self, then: Action) -> None:
        """Calls `then` once all earlier writes are durable. Syncs complete in order."""
        self._node.rpc("sim", {"type": "sync"}, lambda _: then())

    def read(self, offset: int, length: int) -> bytes:
        """Reads bytes. Those that were never written are zeros."""
        return bytes(self._contents[offset : offset + length]).ljust(length, b"\0")

    def write(self, offset: int, data: bytes) -> None:
        """Writes bytes, which are readable at once."""
        if not 0 <= offset <= DISK_BYTES - len(data):
            raise ValueError(f"{len(data)} bytes at offset {offset} do not fit in {DISK_BYTES} bytes")
        encoded = binascii.b2a_base64(data, newline=False).decode()
        self._node.send("sim", {"type": "write", "offset": offset, "data": encoded})
        self._contents.extend(bytes(max(0, offset - len(self._contents))))
        self._contents[offset : offset + len(data)] = data

    def _recover(self) -> None:
        while True:
            checksum, length, _ = _HEADER.unpack(self.read(self._end, _HEADER.size))
            start = self._end + _HEADER.size
            checked = self._contents[self._end + 4 : start + length]
            if length == 0 or binascii.crc32(checked, self._checksum) != checksum:
                return
            self.records.append(json.loads(self._contents[start : start + length]))
            self._checksum = checksum
            self._end = start + length


class Node:
    """A member of the cluster. Creating it waits for `init`, and sends `print` to standard error."""

    def __init__(self) -> None:
        self._output = sys.stdout
        sys.stdout = sys.stderr
        self._handlers: dict[str, Handler] = {}
        self._callbacks: dict[int, Handler] = {}
        self._timers: list[tuple[int, int, Action]] = []
        self._now_us = 0
        self.wall = 0.0
        """The wall clock in seconds since 1970. It may jump."""
        self.state: Callable[[], object] = lambda: ""
        """Describes the node for traces and explanations."""

        init = self._receive(sys.stdin.buffer.readline())
        seed = init.body["seed"]
        random.seed(seed)
        # Each start has its own range, so a late reply to an earlier process matches no request.
        self._serials = itertools.count(seed + 1)
        self.id: str = init.body["node_id"]
        self.ids: list[str] = init.body["node_ids"]
        self.disk = Disk(self, binascii.a2b_base64(init.body.get("disk", "")), seed % 2**32)
        self.reply(init, {"type": "init_ok", "stepped": True})

    @property
    def now(self) -> float:
        """The monotonic clock in seconds."""
        return self._now_us / 1e6

    def on(self, *types: str) -> Callable[[Handler], Handler]:
        """Returns a decorator that registers the handler of these types of messages."""

        def register(handler: Handler) -> Handler:
            self._handlers.update(dict.fromkeys(types, handler))
            return handler

        return register

    def send(self, dest: str, body: Body) -> None:
        self.forward(dest, Message(self.id, body))

    def forward(self, dest: str, message: Message) -> None:
        """Sends a message in the name of its sender, who then gets the reply."""
        self._output.write(json.dumps({"src": message.src, "dest": dest, "body": message.body}) + "\n")

    def reply(self, request: Message, body: Body) -> None:
        self.send(request.src, {**body, "in_reply_to": request.body["msg_id"]})

    def rpc(self, dest: str, body: Body, then: Handler) -> None:
        """Sends a request, and calls `then` with the first reply, if one comes."""
        msg_id = next(self._serials)
        self._callbacks[msg_id] = then
        self.send(dest, {**body, "msg_id": msg_id})

    def after(self, seconds: float, action: Action) -> None:
        deadline_us = self._now_us + max(0, math.ceil(seconds * 1e6))
        heapq.heappush(self._timers, (deadline_us, next(self._serials), action))

    def every(self, seconds: float, action: Action) -> None:
        def repeat() -> None:
            self.after(seconds, repeat)
            action()

        self.after(seconds, repeat)

    def run(self) -> None:
        """Handles inputs until the simulator ends the process."""
        self._end_step()
        for line in sys.stdin.buffer:
            self._handle(self._receive(line))
            self._end_step()

    def _receive(self, line: bytes) -> Message:
        envelope = json.loads(line)
        if "now_us" not in envelope:
            sys.exit("this node needs the stepped mode: run it with `chronon-sim exec --mode stepped`")
        self._now_us = envelope["now_us"]
        self.wall = envelope["wall_us"] / 1e6
        return Message(envelope["src"], envelope["body"])

    def _handle(self, message: Message) -> None:
        kind = message.body.get("type")
        if "in_reply_to" in message.body:
            callback = self._callbacks.pop(message.body["in_reply_to"], None)
            if callback:
                callback(message)
        elif message.src == "sim" and kind == "timeout":
            _, _, action = heapq.heappop(self._timers)
            action()
        elif kind in self._handlers:
            self._handlers[kind](message)
        else:
            raise LookupError(f"no handler for `{kind}`; register one with node.on")

    def _end_step(self) -> None:
        deadline_us = self._timers[0][0] if self._timers else None
        self.send("sim", {"type": "idle", "deadline_us": deadline_us, "state": str(self.state())})
        self._output.flush()
