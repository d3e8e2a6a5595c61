"""Backups over HTTP, and their exchange with the command line."""

import tempfile
import unittest
from pathlib import Path

import kafka_requests
from nodes import Node, Receiver, chronon, until


class Backup(unittest.TestCase):
    def test_a_download_is_the_file_of_the_command_line_and_restores_only_when_whole(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        for topic in "ab":
            events = [{"id": f"e{n}", "in": "1h", "payload": "x" * 4000} for n in range(300)]
            source.api.post(f"/v1/topics/{topic}/batch", {"events": events})
        self.assertEqual(source.api.get("/v1/backup?topic=absent", 404)["code"], "not_found")
        download = source.api.exchange("GET", "/v1/backup?topic=a")
        self.assertEqual((download.status, download.headers["content-type"]), (200, "application/octet-stream"))
        file = download.body

        changed = file[:-100] + bytes([file[-100] ^ 1]) + file[-99:]
        for bad, why in [(file[:-1], "truncated"), (changed, "corrupt"), (b"{}", "not a Chronon backup")]:
            self.assertIn(why, target.api.post("/v1/restore", bad, 400)["detail"])
        self.assertEqual(target.api.get("/v1/topics")["topics"], [])

        with tempfile.TemporaryDirectory() as folder:
            a, b = Path(folder, "a"), Path(folder, "b")
            a.write_bytes(file)
            self.assertIn("300 events", chronon("cluster", "restore", a, "--server", target.grpc))
            chronon("cluster", "backup", b, "--topic", "b", "--server", source.grpc)
            restored = target.api.post("/v1/restore?paused=true", b.read_bytes())
        self.assertEqual((restored["topics"], restored["events"]), (1, 300))
        for topic in "ab":
            self.assertEqual(target.api.get(f"/v1/topics/{topic}/events/e299")["payload"], "x" * 4000)
            self.assertEqual(target.api.get(f"/v1/topics/{topic}")["settings"]["paused"], topic == "b")

    def test_a_restored_cluster_issues_no_producer_id_again(self):
        source, target = (Node(self.addCleanup, *kafka_requests.FLAGS) for _ in range(2))
        kafka_requests.create_log(source, "t")
        backup = source.api.exchange("GET", "/v1/backup").body
        old = [kafka_requests.producer_id(source, name) for name in (None, "billing")]
        target.api.post("/v1/restore", backup)
        new = [kafka_requests.producer_id(target, name) for name in (None, "billing")]
        self.assertLess(max(old), min(new))

    def test_an_event_that_was_delivered_by_a_fast_clock_is_not_delivered_again(self):
        source, target = Node(self.addCleanup).api, Node(self.addCleanup).api
        receiver = Receiver(self.addCleanup)
        source.put("/v1/topics/t", {"partitions": 1})
        source.put("/v1/topics/t/endpoints/e", {"target": f"{receiver.url}/in"})
        # This group has not finished the event, so the backup holds it.
        source.put("/v1/topics/t/groups/idle", {}, 204)
        for name, delay in [("done", "1d"), ("later", "3d")]:
            source.post("/v1/topics/t/events", {"id": name, "in": delay, "payload": name}, 201)
        source.post("/v1/dev/clock", {"advance": "2d"})
        self.assertEqual(receiver.next()[2], b"done")
        until(lambda: "processed" in str(source.get("/v1/topics/t/events/done")["deliveries"]))

        self.assertEqual(target.post("/v1/restore", source.exchange("GET", "/v1/backup").body)["events"], 2)
        self.assertEqual(target.get("/v1/topics/t/events/later")["state"], "scheduled")
        target.post("/v1/dev/clock", {"advance": "4d"})
        self.assertEqual(receiver.next()[2], b"later")
