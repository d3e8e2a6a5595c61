"""Kafka groups and logs, as the API and the command line show them."""

import json
import unittest

import kafka_requests as kafka
from api_client import escaped
from nodes import Node, Receiver, chronon, until


class KafkaGroups(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = Node(cls.addClassCleanup, *kafka.FLAGS)
        cls.api = cls.node.api
        kafka.create_log(cls.node, "clicks")
        cls.api.post("/v1/topics/clicks/batch", {"events": [{}] * 5})

    def cli(self, *words):
        return chronon(*words, "--server", self.node.grpc)

    def test_a_group_shows_its_lag_until_it_is_deleted(self):
        route = f"/v1/kafka-groups/{escaped('a/b')}"
        kafka.commit(self.node, "a/b", "clicks", 2)
        self.assertIn("a/b", [group["name"] for group in self.api.get("/v1/kafka-groups")["groups"]])
        group = self.api.get(route)
        offset = {"topic": "clicks", "partition": 0, "committed": "2", "start": "0", "end": "5", "lag": 3}
        self.assertEqual((group["state"], group["lag"], group["offsets"]), ("Empty", 3, [offset]))
        self.api.delete(route, 204)
        self.api.get(route, 404)
        self.api.delete(route, 404)

    def test_a_group_with_a_member_is_not_deleted(self):
        kafka.join(self.node, "busy", "clicks", "app\x1b[2J\nrow")
        group = self.api.get("/v1/kafka-groups/busy")
        self.assertEqual([member["client_id"] for member in group["members"]], ["app\x1b[2J\nrow"])
        self.assertEqual([(of["committed"], of["lag"]) for of in group["offsets"]], [(None, None)])
        self.assertEqual(self.api.delete("/v1/kafka-groups/busy", 409)["code"], "conflict")
        self.assertNotRegex(self.cli("consumers", "kafka", "describe", "busy"), "\x1b|\nrow")
        with self.assertRaisesRegex(AssertionError, "stop its consumers"):
            self.cli("consumers", "kafka", "delete", "busy")

    def test_the_commands_list_describe_and_delete(self):
        kafka.commit(self.node, "billing", "clicks", 1)
        self.assertRegex(self.cli("consumers", "kafka", "list"), r"billing +Empty +0 +4 +clicks")
        self.assertRegex(self.cli("consumers", "kafka", "describe", "billing"), r"clicks +0 +1 +5 +4")
        self.assertEqual(
            json.loads(self.cli("consumers", "kafka", "describe", "billing", "--json"))["lag"], 4
        )
        self.cli("consumers", "kafka", "delete", "billing")
        self.assertNotIn("billing", self.cli("consumers", "kafka", "list", "--json"))

    def test_a_log_is_shown_as_one(self):
        self.assertTrue(self.api.get("/v1/topics/clicks")["settings"]["log"])
        self.assertFalse(self.api.put("/v1/topics/native")["log"])
        self.assertIn("a log of all events retained for", self.cli("topic", "describe", "clicks"))

    def test_the_child_of_a_split_keeps_what_a_group_of_its_parent_has_yet_to_read(self):
        for name in "unread", "read":
            topic = f"/v1/topics/{name}"
            self.api.put(topic, {"partitions": 1, "max_retained": 1})
            self.api.put(f"{topic}/endpoints/e", {"target": Receiver(self.addCleanup).url})
            if name == "read":
                kafka.commit(self.node, "stopped", name, 0)
                self.addCleanup(self.api.delete, "/v1/kafka-groups/stopped", 204)
            self.api.post(f"{topic}/split", {})
            self.api.post(f"{topic}/batch", {"events": [{"id": f"e{number}"} for number in range(100)]})

        def retained(name):
            return self.api.get(f"/v1/topics/{name}")["counters"]["retained"]

        until(lambda: retained("unread") == 2, "a child without a Kafka group is released")
        until(lambda: self.api.get("/v1/topics/read/groups")["groups"][0]["lag"] == 0)
        self.assertEqual(retained("read"), 100)
