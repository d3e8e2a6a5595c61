"""A consensus group without a quorum holds up no consumer or producer of the others."""

import socket
import struct
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import kafka_requests as kafka
import nodes
from api_client import Client
from launcher import Node, cluster
from nodes import chronon, until
from operating import grpc_calls

TOPIC = "/v1/topics/jobs"
PARTITIONS = 8
REQUEST_TIMEOUT_SECONDS = 8
NOT_ENOUGH_REPLICAS = 19
ALLOW_PARTIAL = "chronon-allow-partial"
PARTIAL = {ALLOW_PARTIAL: "true"}


class StalledGroups(unittest.TestCase):
    node: Node
    api: Client
    is_down: list[bool]
    keys: dict[bool, str]
    stalled_delivery: str
    homes: list[str]
    moved: list[str]

    @classmethod
    def setUpClass(cls) -> None:
        flags = ["--http-api", "--buffer-memory=128MiB", "--kafka=127.0.0.1:0"]
        members = dict(enumerate(cls.enterClassContext(cluster(nodes.BINARY, 3, *flags)), 1))
        api = Client(members[1].ports["http"])
        requests = ",".join(member.address("requests") for member in members.values())
        chronon("cluster", "placement", "--replicas=1", "--replicas-per-node=4", "--nodes", requests)
        api.put(TOPIC, {"partitions": PARTITIONS})
        api.put(f"{TOPIC}/groups/g", {"lease": "5m"}, 204)
        groups = api.get("/v1/placement")["groups"]
        holders = {group["group"]: int(group["voters"][0]) for group in groups}
        [survivor] = [int(group["voters"][0]) for group in groups if group["kind"] == "catalog"]
        partitions = api.get(f"{TOPIC}/layout")["partitions"]
        victim = min({holders[partition["group"]] for partition in partitions} - {survivor})
        cls.is_down = [holders[partition["group"]] == victim for partition in partitions]
        cls.node = members[survivor]
        cls.api = Client(cls.node.ports["http"])
        batch = {"events": [{"key": str(key)} for key in range(200)]}
        receipts = cls.api.post(f"{TOPIC}/batch", batch)["results"]
        ids = sorted({receipt["partition"] for receipt in receipts})
        cls.keys = {cls.is_down[ids.index(row["partition"])]: str(key) for key, row in enumerate(receipts)}
        cls.homes = [
            str(key) for key, row in enumerate(receipts) if not cls.is_down[ids.index(row["partition"])]
        ]
        claimed = cls.api.post(f"{TOPIC}/groups/renewing/claim", {"count": 200})["deliveries"]
        stalled = [row for row in claimed if cls.is_down[ids.index(row["partition"])]]
        cls.stalled_delivery = stalled[0]["delivery_id"]
        cls.moved = [cls.move_schedule(jitter) for jitter in ("1ms", "1h")]
        members[victim].kill()

    @classmethod
    def move_schedule(cls, jitter: str) -> str:
        """Returns a schedule that has run in a partition that goes down, and is back in one that stays up."""
        name = cls.homes.pop()
        for is_down in (True, False):
            body = {"cron": "0 0 29 2 *", "start": "2200-01-01T00:00:00Z", "jitter": jitter}
            cls.api.put(f"{TOPIC}/schedules/{name}", body | {"key": cls.keys[is_down]})
        return f"{TOPIC}/schedules/{name}"

    def await_outage(self) -> None:
        """A call that begins before the node has noticed the failure gets 503."""
        until(lambda: self.api.exchange("GET", TOPIC, None, PARTIAL).status == 200)

    def server_flags(self) -> list[str]:
        return [f"--server=http://{self.node.address('grpc')}", "--timeout=2s"]

    def answers_over_grpc(
        self, method: str, request: dict[int, int | bytes], headers: dict | None = None
    ) -> bool:
        """Calls ConsumerGroupService. Returns False for an error status."""
        path = f"/cronos_db.ConsumerGroupService/{method}"
        fields = {":method": "POST", ":scheme": "http", ":path": path, "content-type": "application/grpc"}
        fields |= headers or {}
        literals = [f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items()]
        message = grpc_calls.encode(request)
        address = ("127.0.0.1", self.node.ports["grpc"])
        with socket.create_connection(address, nodes.WAIT_SECONDS_MAX) as link, link.makefile("rb") as frames:
            link.sendall(
                b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                + grpc_calls.frame(grpc_calls.SETTINGS, 0, b"")
                + grpc_calls.frame(grpc_calls.HEADERS, grpc_calls.END_HEADERS, "".join(literals).encode())
                + grpc_calls.frame(
                    grpc_calls.DATA, grpc_calls.END_STREAM, struct.pack(">BI", 0, len(message)) + message
                )
            )
            while True:
                length, kind, flags, _ = struct.unpack(">IBBI", b"\0" + frames.read(9))
                frames.read(length)
                if kind == grpc_calls.HEADERS:
                    return not flags & grpc_calls.END_STREAM

    def test_a_new_rule_needs_a_former_partition_only_while_its_instants_may_have_fired_there(self) -> None:
        passed, recent = (self.api.exchange("PATCH", path, {"cron": "0 1 29 2 *"}) for path in self.moved)
        self.assertEqual(passed.status, 200, passed.body)
        self.assertEqual(recent.status, 503)
        self.assertIn(b"may have fired in partition", recent.body)

    def test_an_outage_does_not_tell_a_worker_that_its_lease_is_lost(self) -> None:
        server = f"--server=http://{self.node.address('grpc')}"
        timeout = f"--timeout={REQUEST_TIMEOUT_SECONDS + 4}s"
        with self.assertRaisesRegex(AssertionError, "^error: no answer within"):
            chronon("effect", "renew", self.stalled_delivery, server, timeout)

    def test_reads_leave_out_the_partitions_that_are_down_only_on_request(self) -> None:
        self.api.post(f"{TOPIC}/events", {"id": "up", "key": self.keys[False], "in": "1h"}, 201)
        self.await_outage()
        lists = ["/v1/topics", "/v1/due", f"{TOPIC}/events", f"{TOPIC}/schedules"]
        for path in *lists, TOPIC, "/v1/stats", f"{TOPIC}/groups/g/dead-letters":
            with self.subTest(path):
                self.assertIn("partitions do not answer", self.api.get(path, 503)["detail"])
                part = self.api.call("GET", path, headers=PARTIAL)
                self.assertEqual(len(part["unavailable_partitions"]), sum(self.is_down))
        self.assertEqual(self.api.get(f"{TOPIC}/events/up")["state"], "scheduled")
        self.api.delete(f"{TOPIC}/events/up")

    def test_what_the_other_partitions_lack_is_not_called_missing(self) -> None:
        self.await_outage()
        for path in f"{TOPIC}/events/unknown", f"{TOPIC}/groups/unknown":
            with self.subTest(path):
                self.assertIn("partitions do not answer", self.api.get(path, 503)["detail"])
        with self.assertRaisesRegex(AssertionError, "partitions do not answer"):
            chronon("consumers", "describe", "jobs", "unknown", *self.server_flags())

    def test_a_caller_can_ask_for_a_whole_answer(self) -> None:
        self.await_outage()
        for path in TOPIC, f"{TOPIC}/groups/g", f"{TOPIC}/schedules":
            with self.subTest(path):
                refusal = self.api.call("GET", path, None, 503, {ALLOW_PARTIAL: "false"})
                self.assertIn("partitions do not answer", refusal["detail"])
                self.api.call("GET", path, headers={ALLOW_PARTIAL: "true"})
        layout = self.api.call("GET", f"{TOPIC}/layout", headers={ALLOW_PARTIAL: "false"})
        self.assertEqual(len(layout["partitions"]), PARTITIONS)
        self.assertFalse(self.answers_over_grpc("ListConsumerGroups", {1: b"jobs"}, {ALLOW_PARTIAL: "false"}))

    def test_another_value_of_the_header_is_refused(self) -> None:
        self.await_outage()
        refusal = self.api.call("GET", TOPIC, None, 400, {ALLOW_PARTIAL: "no"})
        self.assertIn("give `true` or `false`", refusal["detail"])
        self.assertFalse(self.answers_over_grpc("ListConsumerGroups", {1: b"jobs"}, {ALLOW_PARTIAL: "no"}))

    def test_a_command_shows_a_partial_answer_only_on_request(self) -> None:
        self.api.post(f"{TOPIC}/events", {"id": "typed", "key": self.keys[False], "in": "1h"}, 201)
        self.await_outage()
        with self.assertRaisesRegex(AssertionError, "partitions do not answer"):
            chronon("schedule", "list", "jobs", *self.server_flags())
        command = [nodes.BINARY, "topic", "describe", "jobs", "--allow-partial", *self.server_flags()]
        done = subprocess.run(command, env=nodes.ENVIRONMENT, capture_output=True, text=True, check=True)
        self.assertIn("leaves out partitions", done.stderr)
        for show in "schedule", "event":
            chronon(show, "show", "jobs", "typed", *self.server_flags())
        cancel = ["schedule", "cancel", "jobs", "typed", *self.server_flags()]
        with self.assertRaisesRegex(AssertionError, "partitions do not answer"):
            chronon(*cancel)
        chronon(*cancel, "--partition-key=")

    def test_a_rebalance_needs_every_partition(self) -> None:
        self.await_outage()
        self.assertTrue(self.answers_over_grpc("ListConsumerGroups", {1: b"jobs"}, PARTIAL))
        self.assertFalse(self.answers_over_grpc("ListConsumerGroups", {1: b"jobs"}))
        self.assertFalse(self.answers_over_grpc("RebalanceConsumerGroup", {1: b"g", 2: b"member"}))
        self.assertFalse(self.answers_over_grpc("GetConsumerGroup", {1: b"g"}))

    def test_claims_go_on_with_the_other_partitions(self) -> None:
        for options in [{}, {"lease": "5m"}] * 4:
            claimed = self.api.post(f"{TOPIC}/groups/g/claim", {"options": options})
            self.assertEqual(len(claimed["deliveries"]), 1)

    def test_a_new_subscription_outlasts_its_failure_to_join_a_stalled_partition(self) -> None:
        request = {"topics": ["jobs"], "options": {"from": "latest", "lease": "5m"}}
        with self.api.stream("/v1/groups/newcomer/subscribe", request) as events:
            time.sleep(REQUEST_TIMEOUT_SECONDS + 2)
            self.api.post(f"{TOPIC}/events", {"id": "after-the-timeout", "key": self.keys[False]}, 201)
            name, _, delivery = next(events)
            self.assertIsNone(name, delivery)
            self.assertEqual(delivery["id"], "after-the-timeout")

    def test_only_the_first_settlement_waits_for_a_group_that_is_down(self) -> None:
        request = {"settlements": [{"delivery_id": self.stalled_delivery, "action": "ack"}]}
        self.api.exchange("POST", "/v1/settlements", request)
        began = time.monotonic()
        answer = self.api.exchange("POST", "/v1/settlements", request)
        self.assertLess(time.monotonic() - began, REQUEST_TIMEOUT_SECONDS / 2)
        self.assertIn(b"does not answer", answer.body)

    def test_only_the_first_kafka_batch_waits_for_a_group_that_is_down(self) -> None:
        stalled = self.is_down.index(True)
        self.assertNotEqual(kafka.produce(self.node, "jobs", stalled), 0)
        began = time.monotonic()
        self.assertEqual(kafka.produce(self.node, "jobs", stalled), NOT_ENOUGH_REPLICAS)
        self.assertLess(time.monotonic() - began, REQUEST_TIMEOUT_SECONDS / 2)
        self.assertEqual(kafka.produce(self.node, "jobs", self.is_down.index(False)), 0)

    def test_a_fetch_fails_only_the_stalled_partitions_and_does_not_wait_for_them(self) -> None:
        def is_prompt_and_right() -> bool:
            began = time.monotonic()
            failed = [error != 0 for error, _ in kafka.fetch_sizes(self.node, "jobs", PARTITIONS)]
            return failed == self.is_down and time.monotonic() - began < REQUEST_TIMEOUT_SECONDS / 2

        until(is_prompt_and_right)

    def test_waiting_publishes_leave_memory_for_the_other_partitions(self) -> None:
        def publish(is_down: bool) -> bytes:
            event = {"key": self.keys[is_down], "payload": "x" * 900_000}
            return self.api.exchange("POST", f"{TOPIC}/events", event).body

        # The claim makes the node notice the stall. Twenty events exceed its 16 MiB for publishes.
        self.api.post(f"{TOPIC}/groups/g/claim", {})
        with ThreadPoolExecutor(20) as pool:
            calls = [pool.submit(publish, is_down=True) for _ in range(20)]
            until(lambda: any(call.done() and b"does not answer" in call.result() for call in calls))
            self.assertIn(b"accepted", publish(is_down=False))
