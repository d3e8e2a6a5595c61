"""A restore does not expand the records that their producer has compressed."""

import json
import random
import unittest

import kafka_requests
from nodes import Node, chronon

BATCHES = 40
BATCH_RECORDS = 100


def order(draw: random.Random) -> bytes:
    """Returns about 1 KB of JSON, which compresses well."""
    items = [
        {
            "article": draw.choice(["screw", "nail", "washer"]),
            "count": draw.randrange(10),
            "warehouse": "north",
        }
        for _ in range(16)
    ]
    return json.dumps({"customer": draw.randbytes(16).hex(), "items": items}).encode()


def stored_bytes(node: Node) -> int:
    """Ends a node, and counts the bytes of its files that are not zero, because it preallocates them."""
    node.kill()
    contents = (path.read_bytes() for path in node.data_dir.rglob("*") if path.is_file())
    return sum(len(content) - content.count(0) for content in contents)


class RestoreSpace(unittest.TestCase):
    def test_a_compressed_log_takes_about_the_space_of_the_original(self) -> None:
        source = Node(self.addCleanup, *kafka_requests.FLAGS)
        kafka_requests.create_log(source, "log")
        draw = random.Random(1)
        plain_bytes = 0
        for _ in range(BATCHES):
            values = [order(draw) for _ in range(BATCH_RECORDS)]
            plain_bytes += sum(map(len, values))
            self.assertEqual(kafka_requests.produce(source, "log", 0, values, compresses=True), 0)
        file = source.folder / "backup"
        chronon("cluster", "backup", file, "--server", source.grpc)
        original_bytes = stored_bytes(source)

        target = Node(self.addCleanup)
        chronon("cluster", "restore", file, "--server", target.grpc)
        self.assertEqual(target.api.get("/v1/topics/log")["counters"]["due_total"], BATCHES * BATCH_RECORDS)
        restored_bytes = stored_bytes(target)
        self.assertLess(original_bytes, plain_bytes / 4)
        self.assertLess(restored_bytes, original_bytes * 2)
