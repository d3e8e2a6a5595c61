"""`cluster backup --verify` checks a file without a cluster."""

import json

import test_issuers
from nodes import Node


class Verify(test_issuers.CommandTest):
    def test_a_whole_file_is_described_and_a_damaged_one_is_refused(self) -> None:
        node = Node(self.addCleanup)
        node.api.put("/v1/topics/t", {"partitions": 2})
        node.api.put("/v1/topics/t/groups/g", {}, 204)
        node.api.post("/v1/topics/t/batch", {"events": [{"in": "1h"}] * 5})
        self.command(f"topic split t --partition 1000 --server {node.grpc}")
        (self.folder / "key").write_text("k" * 32)
        (self.folder / "wrong").write_text("w" * 32)
        for arguments in ["plain", "first --backup-format 1", "sealed --key-file key"]:
            self.command(f"cluster backup {arguments} --server {node.grpc}")
        node.kill()

        verify = "cluster backup --verify"
        self.assertIn("format 2, not encrypted, 1 topic, 5 events", self.command(f"{verify} plain"))
        self.assertIn("give its key", self.command(f"{verify} sealed", 1))
        self.assertIn("not the key", self.command(f"{verify} sealed --key-file wrong", 1))
        self.assertIn("cannot be used with", self.command(f"{verify} plain --topic t", 2))
        for name, flags, number in [("plain", "", 2), ("first", "", 1), ("sealed", "--key-file key", 2)]:
            shown = json.loads(self.command(f"{verify} {name} {flags} --json"))
            self.assertEqual((shown["format"], shown["encrypted"]), (number, bool(flags)))
            [topic] = shown["topics"]
            self.assertEqual((topic["partitions"], topic["events"], topic["consumer_groups"]), (3, 5, 1))
            whole = (self.folder / name).read_bytes()
            for damaged in [whole[:-1], whole[:-99] + bytes([whole[-99] ^ 1]) + whole[-98:]]:
                (self.folder / name).write_bytes(damaged)
                self.assertRegex(self.command(f"{verify} {name} {flags}", 1), "truncated|corrupt")
