"""The few Kafka requests that set up logs and groups, for a node that was started with FLAGS."""

import gzip
import socket
import struct

from nodes import WAIT_SECONDS_MAX

FLAGS = ("--kafka", "127.0.0.1:0")
SUCCESS = b"\0\0"
GZIP = 1


def create_log(node, topic):
    """Creates a topic with one partition (CreateTopics, version 2)."""
    answer = call(
        node, (19, 2), one(text(topic) + struct.pack(">ihii", 1, 1, 0, 0)) + struct.pack(">i?", 50_000, 0)
    )
    assert answer[4:].startswith(one(text(topic) + SUCCESS)), answer


def commit(node, group, topic, offset):
    """Commits an offset of partition 0 without a member (OffsetCommit, version 2)."""
    offsets = one(text(topic) + one(struct.pack(">iq", 0, offset) + text("")))
    answer = call(node, (8, 2), text(group) + struct.pack(">ihq", -1, 0, -1) + offsets)
    assert answer.endswith(SUCCESS), answer


def join(node, group, topic, client_id):
    """Adds a member that stays for five minutes (JoinGroup, version 0)."""
    subscription = bytes(2) + one(text(topic)) + bytes(4)
    protocols = one(text("range") + sized(subscription))
    body = text(group) + struct.pack(">ih", 300_000, 0) + text("consumer") + protocols
    answer = call(node, (11, 0), body, client_id)
    assert answer.startswith(SUCCESS), answer


def producer_id(node, transactional_id=None):
    """Returns the id of a new producer (InitProducerId, version 0)."""
    name = text(transactional_id) if transactional_id else struct.pack(">h", -1)
    _, error, issued, _ = struct.unpack(">ihqh", call(node, (22, 0), name + struct.pack(">i", 9000)))
    assert error == 0, error
    return issued


def produce(node, topic, partition, values=(b"",), compresses=False):
    """Sends one batch (Produce, version 3), and returns the error code."""
    records = b"".join(record(index, value) for index, value in enumerate(values))
    codec = GZIP if compresses else 0
    checked = struct.pack(">hiqqqhii", codec, len(values) - 1, 0, 0, -1, -1, -1, len(values))
    checked += gzip.compress(records) if compresses else records
    batch = bytes(8) + sized(struct.pack(">ibI", 0, 2, crc32c(checked)) + checked)
    head = one(text(topic) + one(struct.pack(">i", partition)))
    answer = call(node, (0, 3), struct.pack(">hhi", -1, -1, 30_000) + head + sized(batch))
    return struct.unpack_from(">h", answer, len(head))[0]


def fetch_sizes(node, topic, partitions):
    """Fetches up to 1 MiB from the start of each partition (Fetch, version 4). Returns each error code and size."""
    wanted = b"".join(struct.pack(">iqi", index, 0, 1 << 20) for index in range(partitions))
    topics = one(text(topic) + struct.pack(">i", partitions))
    answer = call(node, (1, 4), struct.pack(">iiiib", -1, 0, 1, 50 << 20, 0) + topics + wanted)[
        4 + len(topics) :
    ]
    head = struct.Struct(">ihqqii")
    sizes = []
    while answer:
        index, error, *_, length = head.unpack_from(answer)
        assert index == len(sizes), index
        sizes.append((error, max(length, 0)))
        answer = answer[head.size + max(length, 0) :]
    return sizes


def record(index, value):
    """Encodes a record without a key or headers."""
    body = bytes(2) + varint(index) + varint(-1) + varint(len(value)) + value + varint(0)
    return varint(len(body)) + body


def varint(number):
    rest = number << 1 ^ number >> 63
    encoded = bytearray()
    while rest > 127:
        encoded.append(rest & 127 | 128)
        rest >>= 7
    return bytes([*encoded, rest])


def crc32c(data):
    remainder = 0xFFFFFFFF
    for byte in data:
        remainder ^= byte
        for _ in range(8):
            remainder = remainder >> 1 ^ (0x82F63B78 if remainder & 1 else 0)
    return remainder ^ 0xFFFFFFFF


def call(node, key_and_version, body, client_id="test"):
    address = ("127.0.0.1", int(node.address("kafka").split(":")[1]))
    with (
        socket.create_connection(address, WAIT_SECONDS_MAX) as connection,
        connection.makefile("rb") as answer,
    ):
        connection.sendall(sized(struct.pack(">hhi", *key_and_version, 1) + text(client_id) + body))
        return answer.read(int.from_bytes(answer.read(4)))[4:]


def text(value):
    return struct.pack(">h", len(value.encode())) + value.encode()


def sized(value):
    return struct.pack(">i", len(value)) + value


def one(element):
    return struct.pack(">i", 1) + element
