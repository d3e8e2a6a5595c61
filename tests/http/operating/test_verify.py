"""`cluster backup` checks a file without a cluster, and keeps one that is better than the new backup."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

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
        for arguments in ["plain", "sealed --key-file key"]:
            self.command(f"cluster backup {arguments} --server {node.grpc}")
        node.kill()

        verify = "cluster backup --verify"
        self.assertIn("format 2, not encrypted, 1 topic, 5 events", self.command(f"{verify} plain"))
        (self.folder / "joined").write_bytes((self.folder / "plain").read_bytes() * 2)
        self.assertIn("goes on after the end", self.command(f"{verify} joined", 1))
        self.assertIn("give its key", self.command(f"{verify} sealed", 1))
        self.assertIn("not the key", self.command(f"{verify} sealed --key-file wrong", 1))
        self.assertIn("cannot be used with", self.command(f"{verify} plain --topic t", 2))
        for name, flags in [("plain", ""), ("sealed", "--key-file key")]:
            shown = json.loads(self.command(f"{verify} {name} {flags} --json"))
            self.assertEqual((shown["format"], shown["encrypted"]), (2, bool(flags)))
            [topic] = shown["topics"]
            self.assertEqual((topic["partitions"], topic["events"], topic["consumer_groups"]), (3, 5, 1))
            whole = (self.folder / name).read_bytes()
            for damaged in [whole[:-1], whole[:-99] + bytes([whole[-99] ^ 1]) + whole[-98:]]:
                (self.folder / name).write_bytes(damaged)
                self.assertRegex(self.command(f"{verify} {name} {flags}", 1), "truncated|corrupt")

    def test_a_backup_replaces_only_an_earlier_one_of_the_same_cluster_and_topics(self) -> None:
        node, other = Node(self.addCleanup), Node(self.addCleanup)
        for topic in "ab":
            node.api.post(f"/v1/topics/{topic}/events", {"in": "1h"}, 201)
        (self.folder / "notes").write_text("no backup")
        own = f"cluster backup --server {node.grpc}"
        self.command(f"{own} file")
        node.api.post("/v1/topics/c/events", {"in": "1h"}, 201)
        self.command(f"{own} file")
        kept = (self.folder / "file").read_bytes()
        for command in f"{own} file --topic a", f"cluster backup file --server {other.grpc}", f"{own} notes":
            self.assertIn("--overwrite", self.command(command, 1))
        self.assertEqual((self.folder / "file").read_bytes(), kept)
        self.command(f"{own} file --topic a --overwrite")

        os.mkfifo(self.folder / "pipe")
        with ThreadPoolExecutor() as pool:
            pool.submit((self.folder / "pipe").write_bytes, kept)
            self.assertIn("3 topics, 3 events", self.command(f"cluster restore pipe --server {other.grpc}"))
