"""Calls that change different settings at the same time, through any nodes, all take effect."""

import unittest
from concurrent.futures import ThreadPoolExecutor

import nodes
from api_client import Client
from launcher import cluster

TOPIC = "/v1/topics/orders"


class ConcurrentChanges(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        members = cls.enterClassContext(cluster(nodes.BINARY, 3, "--http-api"))
        cls.apis = [Client(member.ports["http"]) for member in members]
        cls.apis[0].put(TOPIC, {})
        cls.apis[0].put("/v1/topics/target", {})

    def change_together(self, method, path, fields, settings_of):
        with ThreadPoolExecutor() as pool:
            for value in range(11, 21):
                # Every other round goes through one node.
                apis = self.apis if value % 2 else self.apis[:1] * 3
                calls = [
                    pool.submit(api.send, method, path, {field: value}) for api, field in zip(apis, fields)
                ]
                self.assertEqual([call.result().status for call in calls], [200] * 3)
                settings = settings_of(self.apis[0].get(path))
                self.assertEqual([settings[field] for field in fields], [value] * 3)

    def test_changes_of_an_endpoint(self):
        path = f"{TOPIC}/endpoints/copy"
        self.apis[0].put(path, {"target": "topic:target"})
        self.change_together("PUT", path, ["rate", "concurrency", "max_attempts"], lambda endpoint: endpoint)

    def test_changes_of_the_options_of_a_schedule(self):
        path = f"{TOPIC}/schedules/nightly"
        self.apis[0].put(path, {"every": "1h"})
        self.change_together(
            "PATCH", path, ["max_attempts", "backoff_jitter", "count"], lambda schedule: schedule
        )

    def test_changes_of_a_topic(self):
        fields = ["max_pending", "max_retained", "max_dead_letters"]
        self.change_together("PATCH", TOPIC, fields, lambda topic: topic["settings"])
