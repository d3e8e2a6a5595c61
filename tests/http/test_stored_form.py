"""A new node stores partitions and endpoints in the tagged form, and reads them back after a restart."""

import itertools
import unittest

from nodes import Node, Receiver, until


class StoredForm(unittest.TestCase):
    def test_positions_and_headers_have_fields_of_their_own(self):
        node = Node(self.addCleanup)
        receiver = Receiver(self.addCleanup)
        names = (f"wide-{number}" for number in itertools.count())

        def stored(text):
            files = (path for path in node.data_dir.rglob("*") if path.is_file())
            return any(text.encode() in path.read_bytes() for path in files)

        def tagged_topic():
            """The broker uses the folded form until it has seen schema 3, shortly after the start."""
            name = next(names)
            node.api.put(f"/v1/topics/{name}", {"partitions": 7})
            node.api.put(
                f"/v1/topics/{name}/endpoints/hook", {"target": receiver.url, "headers": {name: "value"}}
            )
            events = [{"id": str(number), "in": "1h"} for number in range(40)]
            node.api.post(f"/v1/topics/{name}/batch", {"events": events})
            self.assertTrue(stored(name))
            return not stored(f"{name}\0partition-") and not stored(f"header:{name}") and name

        name = until(tagged_topic)
        node.kill()
        node.start()
        node.wait_ready()
        self.assertEqual(node.api.get(f"/v1/topics/{name}")["counters"]["scheduled"], 40)
        node.api.post(f"/v1/topics/{name}/events", {"id": "now"}, 201)
        self.assertEqual(receiver.next()[1][name], "value")
