"""Settled events and backups in object storage."""

import json
import os
import random
import subprocess
import unittest

import launcher
import nodes
from api_client import Client
from gate import Gate
from nodes import Node, until
from store import BUCKET, Store

TOPIC = "/v1/topics/t"
EVENTS = 600
BATCH = 20
PAYLOAD_BYTES = 8000
HISTORY = [f"--history-url=s3://{BUCKET}/history", "--history-local=0", "--history-grace=1s"]
# Otherwise the journal would still have all of so few entries, and no read would go to the store.
SHORT_LOG = "--raft-snapshot-threshold=4"
store = None


def setUpModule():
    global store
    store = Store(unittest.addModuleCleanup)


def run(*arguments, environment=None):
    command = [nodes.BINARY, *arguments]
    environment = store.environment | (environment or {})
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=300)


def payload_of(id):
    return random.Random(id).randbytes(PAYLOAD_BYTES // 2).hex()


def publish(api, events):
    def is_stored():
        response = api.exchange("POST", f"{TOPIC}/batch", {"events": events})
        return response.status == 200 and not response.json["refused"]

    until(is_stored)


def consume(api, group, count):
    """Acknowledges events until it has had `count` different ones. Returns their payloads by id."""
    payloads = {}

    def claim():
        response = api.exchange("POST", f"{TOPIC}/groups/{group}/claim", {"wait": "2s", "count": 50})
        deliveries = response.json["deliveries"] if response.status == 200 else []
        payloads.update((delivery["id"], delivery["payload"]) for delivery in deliveries)
        acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
        if acks:
            api.post("/v1/settlements", {"settlements": acks})
        return len(payloads) >= count

    until(claim, f"{group} gets {count} events", 120)
    return payloads


def has_dropped(member):
    """Each batch fills a chunk, and a node drops the oldest first."""
    chunks = [path.name for path in (member.data_dir / "archive").glob("*.chunk")]
    return len(chunks) < EVENTS / BATCH / 3


@unittest.skipUnless(os.environ.get("CHRONON_FULL"), "it runs only with CHRONON_FULL=1")
class SmallDisk(unittest.TestCase):
    def test_a_node_retains_and_replays_twice_its_disk(self):
        disk_bytes = 1 << 30
        flags = [f"--history-url=s3://{BUCKET}/small", "--history-local=128MiB", "--memory=1GiB"]
        node = self.enterContext(launcher.Node(nodes.BINARY, *flags, env=store.environment))
        node.data_dir.mkdir()
        mount = f'mount -t tmpfs -o size={disk_bytes} disk "$0" && exec "$@"'
        node.start(["unshare", "--map-root-user", "--mount", "sh", "-c", mount, node.data_dir])
        node.wait_ready()
        api = Client(node.ports["http"])
        api.put(TOPIC, {"partitions": 1, "max_retained": 10**9})
        api.put(f"{TOPIC}/groups/first", {}, 204)
        starts = range(0, 2 * disk_bytes // PAYLOAD_BYTES, 200)
        for start in starts:
            expected = {str(number): payload_of(number) for number in range(start, start + starts.step)}
            publish(api, [{"id": id, "payload": payload} for id, payload in expected.items()])
            self.assertTrue(consume(api, "first", starts.step) == expected, start)

        api.put(f"{TOPIC}/groups/second", {"from": "earliest"}, 204)
        missing = set(range(len(starts) * starts.step))
        while missing:
            for id, payload in consume(api, "second", 1).items():
                missing.remove(int(id))
                self.assertTrue(payload == payload_of(int(id)), id)


class History(unittest.TestCase):
    def cluster(self):
        members = [
            self.enterContext(launcher.Node(nodes.BINARY, id=id, env=store.environment)) for id in [1, 2, 3]
        ]
        for member in members:
            member.format("--voters=1,2,3", "--archive=65536:256", "--consensus=raft")
            member.flags = (launcher.peers_flag(enumerate(members, 1)), "--http-api", SHORT_LOG, *HISTORY)
            member.start()
        for member in members:
            member.wait_ready()
        return members

    def warnings(self, member):
        health = json.loads(run("health", "--nodes", member.address("requests"), "--json").stdout)
        return [warning for warning in health["warnings"] if "object storage" in warning]

    def test_settled_events_leave_the_disks_and_are_replayed_saved_and_deleted(self):
        members = self.cluster()
        clients = [Client(member.ports["http"]) for member in members]
        api = clients[0]
        api.put(TOPIC, {"partitions": 1})
        api.put(f"{TOPIC}/groups/first", {}, 204)
        expected = {f"e{number}": payload_of(number) for number in range(EVENTS)}
        events = [{"id": id, "payload": payload} for id, payload in expected.items()]
        publish(api, [{"id": "timer", "in": "1d", "payload": "soon"}])
        for start in range(0, EVENTS, BATCH):
            publish(api, events[start : start + BATCH])
        self.assertEqual(consume(api, "first", EVENTS), expected)

        until(lambda: sum(store.sizes("history").values()) > EVENTS * PAYLOAD_BYTES * 0.8, "the uploads", 60)
        until(lambda: all(map(has_dropped, members)), "the nodes drop the uploaded entries", 60)
        for member in members:
            member.kill()
        for member in members:
            member.start()
        for member in members:
            member.wait_ready()

        # No timer waits for the store, although this one was published before all the uploaded events.
        store.kill()
        until(lambda: api.exchange("PATCH", f"{TOPIC}/events/timer", {"in": "0s"}).status == 200)
        self.assertEqual(consume(api, "first", 1), {"timer": "soon"})
        self.assertEqual(api.exchange("GET", f"{TOPIC}/events/e0").status, 503)
        until(lambda: self.warnings(members[0]), "health warns")
        store.start()
        until(lambda: not self.warnings(members[0]), "the warning ends", 60)

        expected["timer"] = "soon"
        clients[1].put(f"{TOPIC}/groups/second", {"from": "earliest"}, 204)
        self.assertEqual(consume(clients[1], "second", len(expected)), expected)

        backup = f"s3://{BUCKET}/backups/whole"
        saved = run("cluster", "backup", backup, "--server", members[2].address("grpc"))
        self.assertEqual(saved.returncode, 0, saved.stderr)
        target = Node(self.addCleanup)
        restored = run("cluster", "restore", backup, "--server", target.grpc)
        self.assertEqual(restored.returncode, 0, restored.stderr)
        target.api.put(f"{TOPIC}/groups/third", {"from": "earliest"}, 204)
        self.assertEqual(consume(target.api, "third", len(expected)), expected)

        api.delete(f"{TOPIC}?confirm=t")
        until(lambda: not any(store.sizes("history").values()), "the objects are deleted", 60)


class OneNode(unittest.TestCase):
    def setUp(self):
        self.prefix = self._testMethodName
        self.gate = Gate(store, self.addCleanup)
        self.node = self.enterContext(launcher.Node(nodes.BINARY, id=1, env=self.gate.environment))
        groups = ["--consensus-group=3:catalog", "--consensus-group=4:events"]
        self.node.format("--voters=1", "--archive=65536:256", "--consensus=raft", *groups)
        history = [f"--history-url=s3://{BUCKET}/{self.prefix}", *HISTORY[1:]]
        self.node.flags = (launcher.peers_flag([(1, self.node)]), "--http-api", SHORT_LOG, *history)
        self.node.start()
        self.node.wait_ready()
        self.api = Client(self.node.ports["http"])

    def count_objects(self):
        return sum(size > 0 for size in store.sizes(self.prefix).values())

    def fill(self):
        self.api.put(f"{TOPIC}/groups/first", {}, 204)
        for start in range(0, EVENTS, BATCH):
            publish(self.api, [{"payload": payload_of(number)} for number in range(start, start + BATCH)])
        consume(self.api, "first", EVENTS)

    def fill_and_delete(self):
        self.fill()
        until(lambda: self.count_objects() > 10, "the uploads", 60)
        self.api.delete(f"{TOPIC}?confirm=t")

    def test_a_bucket_at_its_quota_is_still_emptied(self):
        self.api.put(TOPIC, {"partitions": 1})
        self.fill_and_close("PUT")
        self.api.delete(f"{TOPIC}?confirm=t")
        self.api.put(TOPIC, {"partitions": 1})
        self.fill()
        until(lambda: self.gate.refusal_count > 0 and self.count_objects() <= 1, "the deletions", 60)

    def test_deliveries_use_up_no_attempts_while_only_reads_fail(self):
        self.api.put(TOPIC, {"partitions": 1})
        self.fill_and_close("GET")
        self.node.kill()
        self.node.start()
        self.node.wait_ready()
        group = f"{TOPIC}/groups/second"
        self.api.put(group, {"from": "earliest", "max_attempts": 1}, 204)
        for _ in range(3):
            response = self.api.exchange("POST", f"{group}/claim", {"count": 1})
            self.assertFalse(response.json.get("deliveries"), response.status)
        self.assertGreater(self.gate.refusal_count, 0)
        self.gate.closed_methods.clear()
        self.assertEqual(len(consume(self.api, "second", EVENTS)), EVENTS)

    def fill_and_close(self, method):
        self.fill()
        until(lambda: has_dropped(self.node), "the node drops the uploaded entries", 60)
        self.gate.closed_methods.add(method)

    def test_uploads_go_on_after_the_node_has_dropped_unused_entries(self):
        self.api.put(TOPIC, {"partitions": 1})
        self.fill_and_delete()
        until(lambda: self.count_objects() <= 1, "the deletions", 60)
        self.api.put(TOPIC, {"partitions": 1})
        self.fill()
        until(lambda: self.count_objects() > 10, "the uploads", 60)

    def test_a_quiet_topic_keeps_only_its_own_object(self):
        self.api.put("/v1/topics/quiet", {"partitions": 1})
        self.api.put("/v1/topics/quiet/endpoints/e", {"target": nodes.Receiver(self.addCleanup).url})
        self.api.post("/v1/topics/quiet/events", {"id": "kept", "payload": "old"}, 201)
        self.api.put(TOPIC, {"partitions": 1})
        self.fill_and_delete()
        until(lambda: self.count_objects() <= 2, "the later objects are deleted", 60)
        self.assertEqual(self.api.get("/v1/topics/quiet/events/kept")["payload"], "old")

    def test_a_dedicated_topic_takes_its_objects_with_it(self):
        placement = ["--replicas=1", "--replicas-per-node=2", "--nodes", self.node.address("requests")]
        nodes.chronon("cluster", "placement", *placement)
        server = ["--server", self.node.address("grpc")]
        nodes.chronon("topic", "create", "t", "--partitions=1", "--dedicated", *server)
        self.fill_and_delete()
        # An upload may have been under way.
        self.assertLessEqual(self.count_objects(), 1)


class Backups(unittest.TestCase):
    def setUp(self):
        self.node = Node(self.addCleanup)

    def test_an_encrypted_backup_of_several_parts_verifies(self):
        self.node.api.put(TOPIC, {"partitions": 1})
        for number in range(9):
            publish(self.node.api, [{"id": f"e{number}", "payload": random.randbytes(1 << 20).hex()}])
        key = self.node.folder / "key"
        key.write_text("ab" * 32)
        backup = f"s3://{BUCKET}/parts/a b"

        saved = run("cluster", "backup", backup, "--key-file", key, "--server", self.node.grpc)
        self.assertEqual(saved.returncode, 0, saved.stderr)
        self.assertGreater(store.sizes("parts")["parts/a b"], 16 << 20)
        verified = run("cluster", "backup", "--verify", backup, "--key-file", key, "--json")
        self.assertEqual(json.loads(verified.stdout)["events"], 9, verified.stderr)

    def test_a_backup_does_not_replace_that_of_another_cluster(self):
        self.node.api.post("/v1/topics/kept/events", {"in": "1h"}, 201)
        backup = ["cluster", "backup", f"s3://{BUCKET}/kept/backup"]
        for _ in range(2):
            saved = run(*backup, "--server", self.node.grpc)
            self.assertEqual(saved.returncode, 0, saved.stderr)
        self.assertIn("--overwrite", run(*backup, "--server", Node(self.addCleanup).grpc).stderr)
        self.assertIn("kept", run(*backup, "--verify").stdout.split("\n", 1)[1])

    def test_a_failure_names_its_cause_and_leaves_no_object(self):
        backup = ["cluster", "backup", f"s3://{BUCKET}/failed/backup", "--server", self.node.grpc]
        for arguments, environment, cause in [
            (backup, {"AWS_SECRET_ACCESS_KEY": "wrong"}, "403"),
            (backup, {"AWS_ACCESS_KEY_ID": ""}, "AWS_ACCESS_KEY_ID"),
            ([*backup, "--topic", "missing"], {}, "missing"),
            (
                ["cluster", "backup", f"s3://{BUCKET}/failed/", "--server", self.node.grpc],
                {},
                "must name an object",
            ),
            (["cluster", "restore", f"s3://{BUCKET}/failed/backup", "--server", self.node.grpc], {}, "404"),
            (["serve", "--dev", "--history-local=1GiB"], {}, "history_url"),
            (["serve", "--dev", *HISTORY], {"AWS_SECRET_ACCESS_KEY": ""}, "AWS_SECRET_ACCESS_KEY"),
        ]:
            with self.subTest(cause):
                failed = run(*arguments, environment=environment)
                self.assertNotEqual(failed.returncode, 0)
                self.assertIn(cause, failed.stderr)
                self.assertNotIn("X-Amz", failed.stderr)
        self.assertEqual(store.sizes("failed"), {})
