"""Placement on a single node: its routes, the groups of new partitions, and dedicated groups."""

import unittest

from nodes import Node, chronon, until


class Placement(unittest.TestCase):
    def setUp(self):
        self.node = Node(self.addCleanup, "--http-api", dev=False)
        self.api = self.node.api

    def turn_on(self):
        self.api.patch("/v1/placement", {"replicas": 1, "replicas_per_node": 9, "zones": {"1": "west"}}, 204)
        until(lambda: self.api.get("/v1/placement")["settled"])

    def groups(self, topic):
        return [of["group"] for of in self.api.get(f"/v1/topics/{topic}/layout")["partitions"]]

    def assert_delivers(self, topic):
        ids = {f"e{n}" for n in range(40)}
        self.api.post(f"/v1/topics/{topic}/batch", {"events": [{"id": id} for id in ids]})
        claimed = self.api.post(f"/v1/topics/{topic}/groups/g/claim", {"count": 99, "wait": "15s"})
        self.assertEqual({of["id"] for of in claimed["deliveries"]}, ids)

    def test_settings_are_shown_and_impossible_changes_refused(self):
        self.assertIsNone(self.api.get("/v1/placement")["settings"])
        self.assertEqual(self.api.patch("/v1/placement", {}, 400)["field"], "replicas")
        self.assertIn("active nodes", self.api.patch("/v1/placement", {"replicas": 3}, 400)["detail"])
        self.turn_on()
        self.api.patch("/v1/placement", {"replace_after": "1h"}, 204)
        placement = self.api.get("/v1/placement")
        self.assertEqual(
            (placement["settings"]["replicas"], placement["settings"]["replace_after"]), (1, "1h")
        )
        self.assertEqual([(of["zone"], of["replicas"]) for of in placement["nodes"]], [("west", 9)])
        self.assertIn("last active node", self.api.post("/v1/placement/nodes/1/drain", None, 400)["detail"])
        self.assertEqual(self.api.put("/v1/placement/nodes/2", {"address": "x"}, 400)["field"], "address")

    def test_old_partitions_keep_their_groups_and_new_ones_use_the_founded_groups(self):
        self.api.put("/v1/topics/old", {"partitions": 3})
        before = self.groups("old")
        self.turn_on()
        self.api.post("/v1/topics/old/split", {"partitions": [0, 1]})
        self.assertEqual(self.groups("old"), [*before, 100, 101])
        self.assert_delivers("old")

    def test_dedicated_groups_come_and_go_with_their_topic(self):
        def dedicated():
            groups = self.api.get("/v1/placement")["groups"]
            return [(of["group"], of["protocol"]) for of in groups if of["dedicated"]]

        self.turn_on()
        wide = {"dedicated": True, "partitions": 99}
        self.assertIn("do not fit", self.api.put("/v1/topics/own", wide, 400)["detail"])
        flags = ["--partitions", " 2", "--dedicated", "--consensus", "raft"]
        chronon("topic", "create", "own", *flags, "--server", f"http://{self.node.grpc}")
        self.api.post("/v1/topics/own/split", {"partitions": [0]})
        self.assertEqual(dedicated(), [(group, "raft") for group in self.groups("own")])
        self.assertEqual(len(dedicated()), 3)
        self.assert_delivers("own")
        self.api.delete("/v1/topics/own?confirm=own")
        self.assertEqual(dedicated(), [])
