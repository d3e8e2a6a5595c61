"""Options, limits, cancels and outcomes last through a lost primary, a restart and a restore."""

import unittest

import nodes
from api_client import Client
from launcher import cluster
from nodes import Node, until

from jobs.worker import Queue, ids


class Recovery(unittest.TestCase):
    def prepare(self, api: Client) -> dict:
        """Leaves some of every kind of state, and returns the delivery of a cancelled event."""
        Queue(api, "failed").create()
        queue = Queue(api, "t").create(lease="10m")
        queue.limit(flow_concurrency=1, flow_rate="1000/s", failure_topic="failed")
        queue.fill({"id": "done"})
        queue.settle(queue.next(worker="ada"), "fail", stack="line 1", retry_in="0s")
        queue.settle(queue.next(worker="ada"), "ack", result={"n": 1})
        queue.fill({"id": "cancelled"})
        cancelled = queue.next()
        queue.cancel("cancelled")
        queue.fill({"id": "held", "flow": "busy"})
        self.held = queue.next()
        queue.fill(
            {"id": "blocked", "flow": "busy", "priority": 1},
            {"id": "low", "flow": "a", "priority": 5},
            {"id": "urgent", "flow": "b", "priority": 2, "max_attempts": 1},
        )
        return cancelled

    def check(self, api: Client, cancelled: dict) -> None:
        queue = Queue(api, "t")
        outcome = queue.outcome("done")
        self.assertEqual(outcome["results"][0]["result"], {"n": 1})
        attempt = outcome["deliveries"][0]["attempts"][0]
        self.assertEqual((attempt["worker"], attempt["stack"]), ("ada", "line 1"))
        self.assertTrue(queue.settle(cancelled, "renew", 409)["cancelled"])
        self.assertEqual(queue.event("cancelled")["state"], "cancelled")
        held = [queue.next(), *queue.claim(10)]
        self.assertEqual(ids(held), ["urgent", "low"])
        queue.settle(held[0], "fail")
        self.assertEqual(Queue(api, "failed").next()["payload"]["id"], "urgent")

    def test_three_nodes_lose_their_primary_and_then_all_restart(self) -> None:
        members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api"))
        apis = [Client(member.ports["http"]) for member in members]
        cancelled = self.prepare(apis[0])
        [partition] = apis[0].get("/v1/topics/t/layout")["partitions"]
        groups = apis[0].get("/v1/cluster")["groups"]
        [primary] = [int(group["primary"]) for group in groups if group["group"] == partition["group"]]
        members[primary - 1].kill()
        survivor = apis[primary % 3]
        until(lambda: survivor.exchange("GET", "/v1/topics/t/events/done").status == 200)
        self.check(survivor, cancelled)

        for member in members:
            member.kill()
        for member in members:
            member.start()
        for member in members:
            member.wait_ready()
        queue = Queue(apis[primary - 1], "t")
        self.assertEqual(queue.outcome("done")["results"][0]["result"], {"n": 1})
        self.assertEqual(queue.claim(10), [])
        queue.cancel("held")
        self.assertEqual(queue.claim(10), [], "its worker has not been told")
        self.assertTrue(queue.settle(self.held, "renew", 409)["cancelled"])
        self.assertEqual(queue.next()["id"], "blocked")
        self.assertEqual(queue.api.get("/v1/topics/failed")["counters"]["due_total"], 1)

    def test_a_node_restarts(self) -> None:
        node = Node(self.addCleanup)
        cancelled = self.prepare(node.api)
        node.stop()
        node.start()
        node.wait_ready()
        self.check(node.api, cancelled)

    def test_a_restore_keeps_options_and_limits(self) -> None:
        source = Node(self.addCleanup).api
        target = Node(self.addCleanup).api
        self.prepare(source)
        source.put("/v1/topics/t/schedules/s", {"cron": "0 0 1 1 *", "overlap": "skip", "timeout": "1m"})
        source.put("/v1/topics/hooked/endpoints/e", {"target": "topic:failed"})
        source.put("/v1/topics/hooked/endpoints/e/limits", {"rate": "1/h"})
        target.post("/v1/restore", source.exchange("GET", "/v1/backup").body)
        for path in "t/groups/g/limits", "hooked/endpoints/e/limits", "t/schedules/s":
            self.assertEqual(target.get(f"/v1/topics/{path}"), source.get(f"/v1/topics/{path}"))
        queue = Queue(target, "t")
        until(lambda: target.get(queue.group)["lag"] == 4)
        held = [queue.next() for _ in range(3)]
        self.assertEqual(queue.claim(10), [])
        self.assertEqual(ids(held), ["blocked", "urgent", "low"])
        queue.settle(held[1], "fail")
        self.assertEqual(Queue(target, "failed").next()["payload"]["id"], "urgent")

    def test_a_restore_keeps_the_notices_that_wait_for_their_topic(self) -> None:
        source = Node(self.addCleanup).api
        queue = Queue(source, "t").create(partitions=2, lease="10m")
        source.put("/v1/topics/missing")
        queue.limit(failure_topic="missing")
        source.delete("/v1/topics/missing?confirm=missing")
        names = [f"job {number}" for number in range(5000)]
        queue.fill(*({"id": name} for name in names))
        for _ in names[::100]:
            for delivery in queue.claim(1000):
                queue.settle(delivery, "fail", give_up=True)
        self.assertEqual(source.get(queue.group)["lag"], 0)
        for _ in "the restored notices are saved again", "and published":
            target = Node(self.addCleanup).api
            target.post("/v1/restore", source.exchange("GET", "/v1/backup").body)
            source = target
        failures = Queue(target, "missing").create(lease="10m")
        until(lambda: target.get(failures.group)["lag"] == len(names), "all notices are published", 60)
        notices = [notice["payload"] for _ in names[::1000] for notice in failures.claim(1000)]
        self.assertCountEqual([notice["id"] for notice in notices], names)
        self.assertEqual({(notice["topic"], notice["attempts"]) for notice in notices}, {("t", 1)})
