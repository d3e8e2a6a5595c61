"""What the server does for tasks: steps, limits by name, putting off, comparisons and counts."""

import unittest

from nodes import Node

from jobs.worker import Queue, QueueTest, advance, ids


def call(id, task, **fields):
    return {"id": id, "meta": {"task": task}, **fields}


class Steps(QueueTest):
    def test_a_final_step_runs_once_its_parts_have_ended_in_any_way(self):
        queue = self.queue.create(partitions=3, lease="1h")
        parts = [{"id": id, "key": "report", "step": "part"} for id in "abc"]
        queue.fill(*parts, {"id": "sum", "key": "report", "step": "final"})
        first, second, _ = queue.claim(9)
        queue.settle(first, "ack", result=1)
        queue.settle(second, "fail", give_up=True)
        self.assertEqual(queue.claim(9), [])
        queue.cancel("c")
        final = queue.next()
        self.assertEqual((final["id"], final["step"], final["attempt"]), ("sum", "final", 1))

    def test_a_step_needs_a_key_and_takes_no_delay(self):
        self.queue.create()
        for fields in [{}, {"key": "k", "in": "1s"}, {"key": "k", "every": "1h"}]:
            problem = self.api.post(f"{self.queue.topic}/events", {"step": "part", **fields}, 400)
            self.assertEqual(problem["field"], "step")


class LimitsByName(QueueTest):
    def test_a_task_and_a_flow_have_their_own_limits(self):
        queue = self.queue.create(lease="1h")
        queue.limit(flow_concurrency=1, flows={"big": {"concurrency": 9}}, tasks={"pdf": {"concurrency": 2}})
        queue.fill(*(call(f"pdf{n}", "pdf", flow="big") for n in range(4)), call("mail", "mail", flow="big"))
        queue.fill(*(call(f"small{n}", "mail", flow="small") for n in range(2)))
        self.assertEqual(sorted(ids(queue.claim(9))), ["mail", "pdf0", "pdf1", "small0"])
        self.assertEqual(
            self.api.get(f"{queue.group}/limits")["tasks"], {"pdf": {"concurrency": 2, "rate": None}}
        )

    def test_a_flow_and_a_task_keep_their_limits_over_all_partitions(self):
        queue = self.queue.create(partitions=3, lease="1h")
        queue.limit(flow_concurrency=3, tasks={"pdf": {"concurrency": 2}})
        queue.fill(*(call(f"mail{n}", "mail", key=f"k{n}", flow="big") for n in range(12)))
        queue.fill(*(call(f"pdf{n}", "pdf", flow=f"f{n}") for n in range(12)))
        held = [queue.next() for _ in range(5)]
        self.assertEqual(sorted(each["meta"]["task"] for each in held), ["mail"] * 3 + ["pdf"] * 2)
        self.api.post(f"{queue.topic}/split", {})
        self.assertEqual(queue.claim(9, "2s"), [])
        queue.settle(held[0], "ack")
        self.assertEqual(queue.next()["meta"], held[0]["meta"])

    def test_a_declared_flow_holds_for_a_call_without_one(self):
        queue = self.queue.create(lease="1h")
        queue.limit(flows={"printer": {"concurrency": 1}})
        self.api.put(f"{queue.group}/tasks", {"tasks": [{"name": "pdf", "flow": "printer"}]}, 204)
        queue.fill(call("a", "pdf"), call("b", "pdf"), call("own", "pdf", flow="other"))
        self.assertEqual(sorted(ids(queue.claim(9))), ["a", "own"])
        problem = self.api.put(f"{queue.group}/tasks", {"tasks": [{"name": "pdf", "priority": 6}]}, 400)
        self.assertEqual(problem["field"], "priority")

    def test_bad_limits_name_their_field(self):
        queue = self.queue.create(partitions=2)
        for field, named in [
            ("flows", {"a": {}}),
            ("flows", {"a": {"rate": "x"}}),
            ("tasks", {"a": {"concurrency": 0}}),
        ]:
            self.assertEqual(self.api.put(f"{queue.group}/limits", {field: named}, 400)["field"], field)


class Calls(QueueTest):
    def test_putting_off_uses_no_attempt(self):
        queue = Queue(Node(self.addCleanup).api, "t").create(max_attempts=1)
        queue.fill({"id": "a"})
        queue.settle(queue.next(), "release", retry_in="1h")
        self.assertEqual(queue.claim(), [])
        advance(queue.api, "1h")
        self.assertEqual(queue.next()["attempt"], 1)

    def test_a_duplicate_is_compared_with_the_event_of_its_id(self):
        queue = self.queue.create()
        original = call("a", "invoice", payload={"order": 7}, compare=True, **{"in": "1h"})
        others = [original, {**original, "payload": {"order": 8}}, {**original, "meta": {"task": "ship"}}]
        results = self.api.post(f"{queue.topic}/batch", {"events": [original, *others]})["results"]
        self.assertEqual([result.get("differs") for result in results], [None, False, True, True])
        queue.cancel("a")
        self.assertEqual(self.api.post(f"{queue.topic}/events", original)["state"], "cancelled")

    def test_a_group_counts_the_runs_of_each_task(self):
        queue = self.queue.create()
        queue.fill(call("a", "mail"), call("b", "mail"), call("c", "pdf"))
        queue.settle(queue.next(), "ack")
        queue.settle(queue.next(), "fail", give_up=True)
        listed = self.api.get(f"{queue.group}/tasks")
        self.assertEqual(
            [(task["name"], task["succeeded"], task["failed"]) for task in listed["tasks"]], [("mail", 1, 1)]
        )
        self.assertIsNotNone(listed["waiting_since"])

    def test_a_stopped_subscription_ends_and_uses_no_attempt_of_the_backlog(self):
        queue = self.queue.create(lease="1h")
        queue.fill({"id": "a"}, {"id": "b"})
        stop = f"{queue.group}/subscriptions/mine"
        body = {"topics": [self.name], "credits": 1, "subscription_id": "mine", "worker": "w"}
        with self.api.stream("/v1/groups/g/subscribe", body) as events:
            _, _, delivery = next(events)
            self.api.delete(stop, 204)
            queue.settle(delivery, "ack")
            self.assertEqual(next(events)[0], "end")
        self.api.delete(stop, 503)
        second = queue.next()
        self.assertEqual((second["id"], second["attempt"]), ("b", 1))

    def test_a_call_that_times_out_frees_its_credit_without_a_settlement(self):
        queue = self.queue.create(lease="1h")
        queue.fill({"id": "hung", "timeout": "1s", "max_attempts": 1}, {"id": "next"})
        with self.api.stream("/v1/groups/g/subscribe", {"topics": [self.name], "credits": 1}) as events:
            self.assertEqual([next(events)[2]["id"] for _ in range(2)], ["hung", "next"])


class Restarts(unittest.TestCase):
    def test_a_worker_keeps_its_running_call_when_its_node_shuts_down(self):
        node = Node(self.addCleanup)
        queue = Queue(node.api, "calls").create(lease="1h", max_attempts=1)
        queue.fill({"id": "a"})
        body = {"topics": ["calls"], "credits": 1, "subscription_id": "mine", "worker": "w"}
        with node.api.stream("/v1/groups/g/subscribe", body) as events:
            _, _, delivery = next(events)
            self.assertEqual(node.stop(), 0)
        node.start()
        node.wait_ready()
        queue.settle(delivery, "ack")
        self.assertEqual(queue.event("a")["state"], "processed")
