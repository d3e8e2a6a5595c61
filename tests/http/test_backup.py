"""Backups over HTTP, and their exchange with the command line."""

import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kafka_requests
import nodes
from api_client import Client
from launcher import cluster
from nodes import Node, Receiver, chronon, until


def download(node, query=""):
    return node.api.exchange("GET", f"/v1/backup{query}").body


def claim(node, topic="t"):
    return node.api.post(f"/v1/topics/{topic}/groups/g/claim", {"wait": "15s"})["deliveries"][0]


class Backup(unittest.TestCase):
    def test_a_download_is_the_file_of_the_command_line_and_restores_only_when_whole(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        for topic in "ab":
            events = [{"id": f"e{n}", "in": "1h", "payload": "x" * 4000} for n in range(300)]
            source.api.post(f"/v1/topics/{topic}/batch", {"events": events})
        self.assertEqual(source.api.get("/v1/backup?topic=absent", 404)["code"], "not_found")
        self.assertIn("only backup format 2", source.api.get("/v1/backup?format=1", 400)["detail"])
        response = source.api.exchange("GET", "/v1/backup?topic=a")
        self.assertEqual(
            (response.status, response.headers["content-type"]), (200, "application/octet-stream")
        )
        file = response.body
        self.assertEqual(file[:17], b"chronon backup 2\n")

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

    def test_results_return_with_their_events(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        results = {f"e{n}": str(n) * 20_000 for n in range(70)}
        source.api.post("/v1/topics/t/batch", {"events": [{"id": id} for id in results]})
        for _ in results:
            delivery = source.api.post("/v1/topics/t/groups/g/claim", {"wait": "15s"})["deliveries"][0]
            acknowledgement = {"result": results[delivery["id"]]}
            source.api.post(f"/v1/deliveries/{delivery['delivery_id']}/ack", acknowledgement, 204)
        target.api.post("/v1/restore", download(source))
        for id in results:
            saved, restored = (node.api.get(f"/v1/topics/t/events/{id}/outcome") for node in (source, target))
            self.assertEqual(len(saved["results"]), 1)
            self.assertEqual(restored["results"], saved["results"])

    def test_a_topic_restores_although_its_limits_were_lowered_below_its_contents(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        source.api.put("/v1/topics/t", {"partitions": 1})
        events = [{"id": f"e{n}", "in": "1h", "payload": "x" * 100} for n in range(5)]
        source.api.post("/v1/topics/t/batch", {"events": events})
        chronon("topic", "alter", "t", "--payload-bytes", "10", "--pending", "2", "--server", source.grpc)
        self.assertEqual(target.api.post("/v1/restore", download(source))["events"], 5)
        self.assertEqual(
            target.api.get("/v1/topics/t")["settings"], source.api.get("/v1/topics/t")["settings"]
        )

    def test_a_topic_restores_with_more_unfinished_events_than_its_limit_of_ids(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        source.api.put("/v1/topics/t", {"partitions": 1})
        source.api.post("/v1/topics/t/batch", {"events": [{"id": f"e{n}", "payload": "x"} for n in range(5)]})
        chronon("topic", "alter", "t", "--dedup-ids", "2", "--server", source.grpc)
        self.assertEqual(target.api.post("/v1/restore", download(source))["events"], 5)
        self.assertEqual(
            target.api.get("/v1/topics/t")["settings"], source.api.get("/v1/topics/t")["settings"]
        )

    def test_fencing_tokens_rise_and_delivery_keys_stay_across_restores(self):
        first, second, third, sibling = (Node(self.addCleanup) for _ in range(4))
        first.api.put("/v1/topics/t", {"partitions": 1})
        first.api.post("/v1/topics/t/events", {"id": "a", "payload": "a"}, 201)
        seen = [claim(first)]
        backup = download(first)
        # The old cluster goes on after its backup.
        for _ in range(20):
            first.api.post(f"/v1/deliveries/{seen[-1]['delivery_id']}/fail", {"retry_in": "0s"}, 204)
            seen.append(claim(first))

        # This cluster's clock is ahead, so the next one cannot go by its own.
        second.api.post("/v1/dev/clock", {"advance": "1d"})
        self.assertNotIn("warning", second.api.post("/v1/restore", backup))
        seen.append(claim(second))
        third.api.post("/v1/restore", download(second))
        seen.append(claim(third))
        tokens = [int(delivery["fencing_token"]) for delivery in seen]
        self.assertEqual(tokens, sorted(set(tokens)))
        self.assertEqual({delivery["delivery_key"] for delivery in seen}, {seen[0]["delivery_key"]})

        third.api.post("/v1/topics/t/events", {"id": "new", "payload": "new"}, 201)
        new = claim(third)
        self.assertGreater(int(new["fencing_token"]), tokens[-1])
        self.assertNotEqual(new["delivery_key"], seen[0]["delivery_key"])

        sibling.api.post("/v1/restore", backup)
        self.assertGreater(int(claim(sibling)["fencing_token"]), tokens[20])

    def test_a_restored_webhook_keeps_its_key_and_a_forward_is_not_doubled(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        receiver = Receiver(self.addCleanup)
        for topic in "copy", "t":
            source.api.put(f"/v1/topics/{topic}", {"partitions": 1})
        source.api.put("/v1/topics/t/endpoints/hook", {"target": f"{receiver.url}/in"})
        source.api.put("/v1/topics/t/endpoints/onward", {"target": "topic:copy"})
        source.api.post("/v1/topics/t/events", {"id": "a", "in": "1d", "payload": "a"}, 201)
        target.api.post("/v1/restore", download(source))
        posts, copies = [], []
        for node in source, target:
            node.api.post("/v1/dev/clock", {"advance": "2d"})
            posts.append(receiver.next()[1])
            copies.append(claim(node, "copy"))
        self.assertEqual(posts[0]["webhook-id"], posts[1]["webhook-id"])
        old_token, new_token = (int(post["Fencing-Token"].split(":")[1]) for post in posts)
        self.assertLess(old_token, new_token)
        # The id makes the second forward a duplicate wherever the first has arrived.
        self.assertEqual(copies[0]["id"], copies[1]["id"])
        self.assertNotIn(copies[1]["delivery_key"], posts[1]["webhook-id"])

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


class BackupUnderLoad(unittest.TestCase):
    """A worker turns each order into an invoice and a receipt, in one transaction."""

    def work(self, api, finished, is_stopped):
        while not is_stopped.is_set():
            id = f"n{len(finished)}"
            api.post("/v1/topics/orders/events", {"id": id}, 201)
            [order] = api.post("/v1/topics/orders/groups/billing/claim", {"wait": "15s"})["deliveries"]
            outputs = [{"topic": topic, "id": id} for topic in ("invoices", "receipts")]
            api.post("/v1/transactions", {"acks": [order["delivery_id"]], "events": outputs})
            finished.append(id)

    def test_a_slow_backup_of_placed_groups_is_one_instant_and_writes_go_on(self):
        members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api"))
        requests = ",".join(member.address("requests") for member in members)
        chronon("cluster", "placement", "--replicas=1", "--replicas-per-node=4", "--nodes", requests)
        reader, writer, _ = (Client(member.ports["http"]) for member in members)
        for topic in "invoices", "media", "orders", "receipts":
            writer.put(f"/v1/topics/{topic}", {})
        # This topic exceeds all buffers, so the backup waits for its reader between invoices and orders.
        for _ in range(24):
            writer.post("/v1/topics/media/events", {"payload": "x" * 1_000_000}, 201)

        finished, is_stopped = [], threading.Event()
        with ThreadPoolExecutor() as pool:
            worker = pool.submit(self.work, writer, finished, is_stopped)
            try:
                until(lambda: len(finished) >= 3 or worker.done())
                before_call = len(finished)
                with reader.open("GET", "/v1/backup") as response:
                    file = response.read(500_000)
                    after_cut = len(finished) + 1
                    until(lambda: len(finished) >= after_cut + 3 or worker.done())
                    file += response.read()
            finally:
                is_stopped.set()
            worker.result()

        target = Node(self.addCleanup)
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "backup")
        path.write_bytes(file)
        chronon("cluster", "restore", path, "--server", target.grpc)

        def state(topic, id):
            return target.api.send("GET", f"/v1/topics/{topic}/events/{id}").json.get("state", "missing")

        for number, id in enumerate(finished):
            states = [state(topic, id) for topic in ("orders", "invoices", "receipts")]
            if number < before_call or states[0] == "processed":
                self.assertEqual(states, ["processed", "ready", "ready"], id)
            else:
                self.assertEqual(states[1:], ["missing", "missing"], id)
            if number >= after_cut:
                self.assertEqual(states[0], "missing", id)
