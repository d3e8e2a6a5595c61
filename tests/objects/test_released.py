"""The objects that a release has left in a bucket. `write_history` in tests/compat/tools has made them."""

import json
import subprocess
import unittest
from pathlib import Path

import launcher
import nodes
from children import scratch
from store import BUCKET, Store
from waiting import until

FIXTURE = Path(__file__).resolve().parents[1] / "compat/ca70cb2c/data/history.tar.xz"
IDS = [f"e{batch}-{number}" for batch in range(20) for number in range(10)]
EVENTS = [(id, id * 100) for id in IDS]


class Released(unittest.TestCase):
    def test_moved_events_and_a_backup_are_read_from_the_bucket(self):
        self.store = Store(self.addCleanup)
        folder = self.enterContext(scratch())
        subprocess.run(["tar", "-xmJf", FIXTURE, "-C", folder], check=True)
        flags = [f"--history-url=s3://{BUCKET}/released", "--history-local=0"]
        node = self.start(launcher.Node(nodes.BINARY, *flags, id=1, folder=folder, env=self.store.environment))
        without_objects = self.run_on(node, "replay", "t", "--timeout=1s")
        self.assertNotEqual(without_objects.returncode, 0, "the disk still has the events")

        for file in (folder / "bucket").rglob("*"):
            if file.is_file():
                self.store.put(file.relative_to(folder / "bucket"), file.read_bytes())
        until(lambda: self.run_on(node, "replay", "t").returncode == 0, "the node finds the objects", 60, 0.5)
        self.assertEqual(self.replay(node), EVENTS)

        target = self.start(launcher.Node(nodes.BINARY))
        restored = self.run_on(target, "cluster", "restore", f"s3://{BUCKET}/released/backup")
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.assertEqual(self.replay(target), EVENTS)

    def start(self, node):
        self.enterContext(node)
        node.start()
        node.wait_ready()
        return node

    def run_on(self, node, *arguments):
        command = [nodes.BINARY, "--json", *arguments, "--server", node.address("grpc")]
        environment = self.store.environment
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=300)

    def replay(self, node):
        done = self.run_on(node, "replay", "t", "--timeout=120s")
        self.assertEqual(done.returncode, 0, done.stderr)
        *events, _summary = map(json.loads, done.stdout.splitlines())
        return [(event["id"], event["payload"]) for event in events]
