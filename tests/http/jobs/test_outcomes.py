"""Results, the details of attempts, workers, and the notices of failures."""

import time
from concurrent.futures import ThreadPoolExecutor

from nodes import Receiver

from jobs.worker import Queue, QueueTest


class Results(QueueTest):
    def test_a_result_reads_back_as_it_was_given(self) -> None:
        queue = self.queue.create()
        values = [{"total": 2**64, "rows": [0] * 11_000}, None, 12, "12", "plain", "", "x" * 65_536]
        results = [{"result": value} for value in values] + [{"result_base64": "/wA="}]
        queue.fill(*[{}] * len(results))
        for delivery, result in zip(queue.claim(10), results, strict=True):
            queue.settle(delivery, "ack", **result)
            [shown] = queue.outcome(delivery["id"])["results"]
            self.assertEqual({name: shown[name] for name in result}, result)

    def test_a_reader_may_ask_for_a_plainer_form(self) -> None:
        queue = self.queue.create()
        queue.fill({"id": "a/b"})
        queue.settle(queue.next(), "ack", result=[1])
        common = {"group": "g", "content_type": "application/json"}
        for encoding, field in ("text", {"result": "[1]"}), ("base64", {"result_base64": "WzFd"}):
            [shown] = queue.outcome("a/b", f"encoding={encoding}")["results"]
            self.assertEqual(shown, common | field | {"encoding": encoding})
        self.assertTrue(self.api.exchange("GET", f"{self.topic}/events/a/b/outcome").json["finished"])

    def test_a_refused_result_leaves_its_delivery_open_and_spares_the_others(self) -> None:
        queue = self.queue.create()
        queue.fill(*({"id": id} for id in "abcd"))
        held = queue.claim(4)
        fields = [
            {"action": "ack", "result": "x" * 65_537},
            {"action": "fail", "result": 1},
            {"action": "ack"},
            {"action": "ack", "result": "d"},
        ]
        settlements = [
            {"delivery_id": one["delivery_id"], **more} for one, more in zip(held, fields, strict=True)
        ]
        results = self.api.post("/v1/settlements", {"settlements": settlements})["results"]
        self.assertEqual(
            [result.get("problem", {}).get("field") for result in results], ["result", "action", None, None]
        )
        self.assertEqual(self.api.get(queue.group)["open"], 2)
        self.assertEqual(queue.outcome("c")["results"], [])
        self.assertEqual(queue.outcome("d")["results"][0]["result"], "d")

    def test_a_wait_ends_with_its_group_a_cancel_or_its_time(self) -> None:
        queue = self.queue.create()
        self.api.put(f"{self.topic}/groups/slow", {}, 204)
        queue.fill({"id": "a"})
        self.assertFalse(queue.outcome("a", "wait=100ms")["finished"])
        with ThreadPoolExecutor() as pool:
            of_group = pool.submit(queue.outcome, "a", "wait=1m&group=g")
            of_all = pool.submit(queue.outcome, "a", "wait=1m")
            time.sleep(0.1)
            queue.settle(queue.next(), "ack", result=7)
            outcome = of_group.result(30)
            self.assertEqual((outcome["finished"], outcome["status"]), (True, "ready"))
            self.assertEqual(outcome["results"][0]["result"], 7)
            self.assertFalse(of_all.done())
            queue.cancel("a")
            self.assertEqual(of_all.result(30)["status"], "cancelled")
        self.assertEqual(self.api.get(f"{self.topic}/events/a/outcome?wait=61s", 400)["field"], "wait")
        self.api.get(f"{self.topic}/events/absent/outcome", 404)

    def test_an_attempt_has_its_worker_its_duration_and_its_stack(self) -> None:
        queue = self.queue.create()
        queue.fill({"id": "a"})
        delivery = queue.next(worker="ada")
        self.assertEqual(self.api.get(f"{queue.group}/workers")["workers"], [{"name": "ada", "open": 1}])
        time.sleep(0.05)
        queue.settle(delivery, "fail", reason="KeyError", stack="é" * 5000, retry_in="0s")
        queue.settle(queue.next(worker="bob"), "ack")
        [delivery] = queue.outcome("a")["deliveries"]
        failed, succeeded = delivery["attempts"]
        self.assertEqual(
            (failed["worker"], failed["reason"], failed["stack"]), ("ada", "KeyError", "é" * 4096)
        )
        self.assertGreaterEqual(failed["duration_ms"], 45)
        self.assertEqual(
            (succeeded["worker"], succeeded.get("stack"), delivery["status"]), ("bob", None, "processed")
        )
        workers = self.api.get(f"{queue.group}/workers")["workers"]
        self.assertEqual(workers, [{"name": name, "open": 0} for name in ("ada", "bob")])


class Notices(QueueTest):
    def setUp(self) -> None:
        super().setUp()
        self.failures = Queue(self.api, f"{self.name}.failed").create()

    def test_a_dead_letter_is_announced_once_and_a_dead_notice_never(self) -> None:
        queue = self.queue.create(max_attempts=2)
        queue.limit(failure_topic=self.failures.name)
        self.failures.limit(failure_topic=queue.name)
        queue.fill({"id": "a", "flow": "acme"})
        for _ in range(2):
            queue.settle(queue.next(), "fail", reason="no card", retry_in="0s")
        notice = self.failures.next()
        expected = {
            "type": "dead_letter",
            "topic": self.name,
            "group": "g",
            "id": "a",
            "flow": "acme",
            "attempts": 2,
        }
        self.assertEqual({name: notice["payload"][name] for name in expected}, expected)
        self.assertIn("no card", notice["payload"]["reason"])
        self.failures.settle(notice, "fail", give_up=True)

        # Notices keep their order, so the next one shows that the dead notice has caused none.
        self.failures.fill({"id": "ordinary"})
        self.failures.settle(self.failures.next(), "fail", give_up=True)
        self.assertEqual(queue.next()["payload"]["id"], "ordinary")
        self.assertEqual(self.api.get(self.failures.topic)["counters"]["due_total"], 2)

    def test_notices_pass_a_topic_that_takes_one_at_a_time(self) -> None:
        limits = {"max_dedup_ids": 1, "strict": True, "dedup_window": "1s", "max_retained": 0}
        self.api.patch(self.failures.topic, limits)
        queue = self.queue.create()
        queue.limit(failure_topic=self.failures.name)
        queue.fill(*({"id": id} for id in "abc"))
        for delivery in [queue.next() for _ in "abc"]:
            queue.settle(delivery, "fail", give_up=True)
        for id in "abc":
            notice = self.failures.next()
            self.assertEqual(notice["payload"]["id"], id)
            self.failures.settle(notice, "ack")
        self.assertIn("notices wait for their failure topic", self.node.log.read_text())

    def test_an_endpoint_that_is_gone_is_announced(self) -> None:
        endpoint = f"{self.topic}/endpoints/e"
        self.api.put(endpoint, {"target": f"{Receiver(self.addCleanup).url}/410"})
        self.api.put(f"{endpoint}/limits", {"failure_topic": self.failures.name})
        self.publish("a")
        notice = self.failures.next()["payload"]
        self.assertEqual((notice["type"], notice["group"]), ("endpoint_paused", "endpoint:e"))
