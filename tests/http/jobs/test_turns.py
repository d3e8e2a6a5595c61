"""Flows, priorities, and the limits of consumer groups and endpoints."""

import collections
import os

from nodes import Receiver

from jobs.worker import QueueTest, granted, ids

BACKLOG = 100_000 if os.environ.get("CHRONON_FULL") else 5000


class Turns(QueueTest):
    def test_an_event_of_another_flow_passes_a_backlog(self) -> None:
        queue = self.queue.create()
        queue.fill(*[{"flow": "big"}] * BACKLOG)
        queue.claim(3)
        queue.fill({"id": "late", "flow": "small"})
        self.assertIn("late", ids(queue.claim(10)))

    def test_an_event_of_a_flow_passes_a_backlog_without_flows(self) -> None:
        queue = self.queue.create()
        queue.fill(*[{}] * BACKLOG)
        queue.fill({"id": "late", "flow": "small"})
        self.assertIn("late", ids(queue.claim(10)))

    def test_flows_take_turns_and_each_keeps_its_order(self) -> None:
        queue = self.queue.create()
        queue.fill(*({"id": f"{flow}{n}", "flow": flow} for flow in "abc" for n in range(3)))
        order = queue.order(9)
        for n in range(3):
            self.assertEqual(sorted(order[3 * n : 3 * n + 3]), [f"{flow}{n}" for flow in "abc"])

    def test_urgent_events_go_first_and_starve_none(self) -> None:
        queue = self.queue.create()
        queue.fill(
            {"id": "5", "priority": 5}, {"id": "3"}, {"id": "2", "priority": 2}, {"id": "1", "priority": 1}
        )
        self.assertEqual(queue.order(1) + ids(queue.claim(3)), ["1", "2", "3", "5"])
        queue.fill({"id": "low", "priority": 5}, *[{"priority": 1}] * 30)
        self.assertIn(queue.order(9).index("low"), range(1, 9))

    def test_a_priority_does_not_reorder_the_key_of_an_ordered_group(self) -> None:
        queue = self.queue.create(ordered=True)
        queue.fill({"id": "first", "key": "k", "priority": 5}, {"id": "second", "key": "k", "priority": 1})
        [first] = queue.claim(2)
        queue.settle(first, "ack")
        self.assertEqual([first["id"], queue.next()["id"]], ["first", "second"])


class Limits(QueueTest):
    def test_limits_read_back_and_are_replaced_as_a_whole(self) -> None:
        path = f"{self.queue.create(partitions=2).group}/limits"
        none = self.api.get(path)
        self.assertEqual(set(none.values()), {None})
        self.api.put(f"{self.topic}.failed")
        limits = {
            "concurrency": 8,
            "rate": "10/1m",
            "flow_concurrency": 2,
            "flow_rate": "5/30s",
            "timeout": "5m",
            "backoff_jitter": 20,
            "max_lost_leases": 0,
            "failure_topic": f"{self.name}.failed",
        }
        self.assertEqual(self.api.put(path, limits), limits)
        self.assertEqual(self.api.get(path), limits)
        self.api.put(path, none | {"rate": "10/m"})
        self.assertEqual(self.api.get(path), none | {"rate": "10/1m"})
        self.api.get(f"{self.topic}/groups/absent/limits", 404)
        self.api.put(f"{self.topic}/groups/absent/limits", {}, 404)
        self.api.put(path, {"failure_topic": "absent"}, 404)

    def test_a_bad_limit_is_named(self) -> None:
        path = f"{self.queue.create().group}/limits"
        for field, value in [
            ("concurrency", 0),
            ("flow_concurrency", 1_000_001),
            ("rate", "fast"),
            ("rate", 10),
            ("flow_rate", "1/10ms"),
            ("timeout", "0s"),
            ("backoff_jitter", 300),
            ("max_lost_leases", -1),
            ("failure_topic", self.name),
        ]:
            self.assertEqual(self.api.put(path, {field: value}, 400)["field"], field)

    def test_concurrency_holds_in_total_and_for_each_flow(self) -> None:
        queue = self.queue.create()
        queue.limit(concurrency=5, flow_concurrency=2)
        queue.fill(*[{"flow": "a"}] * 9)
        held = queue.claim(9)
        self.assertEqual(len(held), 2)
        queue.fill(*({"flow": flow} for flow in "bbbccc"))
        flows = collections.Counter(delivery["flow"] for delivery in queue.claim(9))
        self.assertEqual(sorted(flows.values()), [1, 2])
        self.assertEqual(queue.claim(9), [])
        queue.settle(held[0], "ack")
        self.assertEqual([delivery["attempt"] for delivery in queue.claim(9, "30s")], [1])
        queue.limit()
        self.assertEqual(len(queue.claim(20)), 9)

    def test_partitions_divide_the_concurrency_also_after_a_split(self) -> None:
        queue = self.queue.create(partitions=2)
        queue.limit(concurrency=8)
        queue.fill(*[{}] * 100)
        held = queue.claim(100) + queue.claim(100)
        self.assertEqual(len(held), 8)
        for delivery in held:
            queue.settle(delivery, "ack")
        self.api.post(f"{self.topic}/split", {})
        queue.fill(*[{}] * 200)
        self.assertEqual(len(queue.claim(100) + queue.claim(100)), 8)

    def test_a_rate_spaces_deliveries_and_wakes_a_waiting_claim(self) -> None:
        queue = self.queue.create()
        queue.limit(rate="5/s")
        queue.fill(*[{}] * 4)
        times = [granted(queue.next()) for _ in range(4)]
        self.assertGreater(times[3] - times[0], 0.49)

    def test_the_rate_of_a_flow_holds_no_other_back_and_a_release_is_refunded(self) -> None:
        queue = self.queue.create()
        queue.limit(flow_rate="1/h")
        queue.fill(*({"id": f"{flow}{n}", "flow": flow} for flow in "ab" for n in range(3)))
        held = queue.claim(6)
        self.assertEqual(sorted(ids(held)), ["a0", "b0"])
        queue.settle(held[0], "ack")
        queue.settle(held[1], "release")
        self.assertEqual(ids(queue.claim(6, "30s")), [held[1]["id"]])

    def test_an_endpoint_takes_a_rate_below_one_post_a_second(self) -> None:
        receiver = Receiver(self.addCleanup)
        self.api.put(self.topic, {"partitions": 1})
        endpoint = f"{self.topic}/endpoints/e"
        self.api.put(endpoint, {"target": receiver.url})
        for field, value in ("timeout", "5s"), ("max_lost_leases", 1):
            self.assertEqual(self.api.put(f"{endpoint}/limits", {field: value}, 400)["field"], field)
        self.api.put(f"{endpoint}/limits", {"flow_rate": "1/h"})
        self.assertEqual(self.api.get(f"{endpoint}/limits")["flow_rate"], "1/1h")
        self.queue.add({"id": "a0", "flow": "a"}, {"id": "a1", "flow": "a"})
        self.assertEqual(self.queue.outcome("a0", "wait=30s")["status"], "processed")
        self.queue.add({"id": "b0", "flow": "b"})
        self.assertEqual(self.queue.outcome("b0", "wait=30s")["status"], "processed")
        self.assertEqual(receiver.requests.qsize(), 2)
        self.assertEqual(self.queue.event("a1")["attempts"], [])

    def test_a_subscription_keeps_to_the_concurrency(self) -> None:
        queue = self.queue.create()
        queue.limit(concurrency=1)
        queue.fill({"id": "a"}, {"id": "b"})
        with self.api.stream("/v1/groups/g/subscribe", {"topics": [self.name]}) as events:
            first = next(events)[2]
            self.assertEqual(self.api.get(queue.group)["open"], 1)
            queue.settle(first, "ack")
            self.assertEqual(next(events)[2]["id"], "b")
