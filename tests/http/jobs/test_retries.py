"""The options of an event: retries, timeouts, the longest wait of a debounce, and overlapping runs."""

import unittest

from nodes import Node, until

from jobs.worker import Queue, QueueTest, advance, ids, seconds, start_hour

OPTIONS = {
    "priority": 2,
    "flow": "acme",
    "max_attempts": 4,
    "backoff": "2s",
    "max_backoff": "1h",
    "backoff_jitter": 10,
    "timeout": "5m",
}


def options_of(shown: dict) -> dict:
    return {name: shown[name] for name in OPTIONS if name in shown}


class Options(QueueTest):
    def test_every_way_to_publish_keeps_the_options(self) -> None:
        queue = self.queue.create()
        self.publish("single", **OPTIONS)
        queue.add({"id": "batch", **OPTIONS})
        self.api.post("/v1/transactions", {"events": [{"topic": self.name, "id": "transaction", **OPTIONS}]})
        self.api.put(f"{self.topic}/events/replace", {"in": "0s", **OPTIONS}, 201)
        self.api.put(f"{self.topic}/schedules/s", {"cron": "0 0 1 1 *", **OPTIONS})
        self.api.post(f"{self.topic}/schedules/s/trigger")
        for _ in range(5):
            delivery = queue.next()
            self.assertEqual(options_of(delivery), OPTIONS, delivery["id"])
            self.assertEqual(options_of(queue.event(delivery["id"])), OPTIONS)
        self.publish("plain")
        self.assertEqual(options_of(queue.next()), {})

    def test_a_bad_option_is_named_and_spares_the_rest_of_its_batch(self) -> None:
        for field, value in [
            ("priority", 0),
            ("priority", 261),
            ("flow", "x" * 256),
            ("max_attempts", 1_000_001),
            ("backoff", "366d"),
            ("backoff_jitter", 101),
            ("timeout", "999ms"),
            ("max_wait", "1s"),
            ("overlap", "skip"),
        ]:
            self.assertEqual(self.api.post(f"{self.topic}/events", {field: value}, 400)["field"], field)
        self.assertEqual(
            self.api.put(f"{self.topic}/events/a", {"in": "1s", "max_wait": "2y"}, 400)["field"], "max_wait"
        )
        events = [{"backoff": "2s", "max_backoff": "1s"}, {}]
        bad, good = self.api.post(f"{self.topic}/batch", {"events": events})["results"]
        self.assertEqual((bad["problem"]["field"], good["status"]), ("max_backoff", "accepted"))

    def test_a_change_of_a_schedule_keeps_its_other_options(self) -> None:
        schedule = f"{self.topic}/schedules/s"
        self.api.post(f"{self.topic}/events", {"id": "s", "every": "1h", "overlap": "skip", **OPTIONS}, 201)
        self.api.patch(schedule, {"payload": "new"})
        self.api.patch(schedule, {"priority": 1})
        shown = self.api.get(schedule)
        self.assertEqual((options_of(shown), shown["overlap"]), (OPTIONS | {"priority": 1}, "skip"))
        self.assertEqual(self.api.patch(schedule, {"backoff": "2h"}, 400)["field"], "max_backoff")
        self.api.put(schedule, {"every": "1h"})
        shown = self.api.get(schedule)
        self.assertEqual((options_of(shown), shown["overlap"]), ({}, "allow"))

    def test_jitter_spreads_the_retries(self) -> None:
        queue = self.queue.create(backoff="1h", max_backoff="1h")
        queue.limit(backoff_jitter=50)
        queue.fill({"id": "exact", "backoff_jitter": 0}, *[{}] * 10)
        rests = {}
        for delivery in queue.claim(11):
            queue.settle(delivery, "fail")
            rests[delivery["id"]] = rest_of(queue, delivery["id"])
        self.assertEqual(rests.pop("exact"), 3600)
        self.assertTrue(all(1800 <= rest <= 3600 for rest in rests.values()), rests)
        self.assertGreater(len(set(rests.values())), 5)


class InTime(unittest.TestCase):
    """These tests move the clock of their node."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.api = Node(cls.addClassCleanup).api

    def setUp(self) -> None:
        self.queue = Queue(self.api, self._testMethodName)
        self.addCleanup(self.api.delete, f"{self.queue.topic}?confirm={self.queue.name}")

    def test_an_event_overrides_the_retries_of_its_group(self) -> None:
        queue = self.queue.create(max_attempts=1)
        queue.fill({"id": "plain"}, {"id": "own", "max_attempts": 4, "backoff": "10m", "max_backoff": "30m"})
        queue.settle(queue.next(), "fail")
        self.assertEqual(queue.event("plain")["state"], "dead")
        for rest in 600, 1200, 1800:
            queue.settle(queue.next(), "fail")
            self.assertEqual(rest_of(queue, "own"), rest)
            advance(self.api, f"{rest}s")
        queue.settle(queue.next(), "fail")
        self.assertEqual(queue.event("own")["state"], "dead")

    def test_renewals_do_not_extend_a_timeout_and_a_late_ack_is_refused(self) -> None:
        queue = self.queue.create(lease="10m", max_attempts=1)
        queue.limit(timeout="15m")
        queue.fill({"id": "group"}, {"id": "own", "timeout": "25m"})
        by_group, own = queue.claim(2)
        advance(self.api, "8m")
        queue.settle(by_group, "renew")
        queue.settle(own, "renew")
        advance(self.api, "8m")
        self.assertEqual(queue.settle(by_group, "ack", 409)["code"], "lease_lost")
        queue.settle(own, "renew")
        advance(self.api, "8m")
        queue.settle(own, "renew")
        advance(self.api, "2m")
        for id in "group", "own":
            event = queue.event(id)
            self.assertEqual(event["state"], "dead")
            self.assertRegex(event["attempts"][0]["reason"], "time")

    def test_lost_leases_are_counted_apart_from_failures(self) -> None:
        queue = self.queue.create(lease="1m", max_attempts=2)
        queue.limit(max_lost_leases=2)
        queue.fill({"id": "a"})
        for _ in range(2):
            queue.next()
            advance(self.api, "3m")
        queue.settle(queue.next(), "fail", retry_in="0s")
        queue.next()
        advance(self.api, "3m")
        event = queue.event("a")
        self.assertEqual((event["state"], len(event["attempts"])), ("dead", 4))

    def test_a_debounce_waits_no_longer_than_max_wait(self) -> None:
        queue = self.queue.create()

        def debounce() -> float:
            wanted = {"in": "10m", "debounce": True, "max_wait": "20m"}
            return seconds(self.api.put(f"{queue.topic}/events/a", wanted, 201)["due"])

        first = debounce()
        for _ in range(2):
            advance(self.api, "8m")
            last = debounce()
        self.assertAlmostEqual(last - first, 600, delta=1)
        advance(self.api, "5m")
        self.assertEqual(queue.next()["max_wait"], "20m")
        self.assertGreater(debounce() - last, 600, "the next series has a wait of its own")

    def test_a_schedule_skips_runs_while_the_last_is_unfinished(self) -> None:
        queue = self.queue.create()
        start_hour(self.api)
        for overlap in "skip", "allow":
            self.api.put(f"{queue.topic}/schedules/{overlap}", {"every": "1h", "overlap": overlap})

        def runs(name: str) -> list[str]:
            return [run["status"] for run in self.api.get(f"{queue.topic}/schedules/{name}/runs")["runs"]]

        self.assertEqual(runs("skip"), [])
        advance(self.api, "3h")
        self.assertEqual(runs("skip"), ["skipped", "skipped", "ready"])
        self.assertEqual(runs("allow"), ["ready"] * 3)
        self.api.post(f"{queue.topic}/schedules/skip/trigger")
        until(lambda: self.api.get(queue.group)["lag"] == 5, "a trigger is never skipped")
        for delivery in queue.claim(10):
            queue.settle(delivery, "ack")
        advance(self.api, "1h")
        triggered = "processed"
        self.assertEqual(runs("skip"), ["ready", triggered, "skipped", "skipped", "processed"])
        newest = self.api.get(f"{queue.topic}/schedules/skip/runs")["runs"][0]
        self.assertIn(newest["id"], ids(queue.claim(10)))
        self.api.get(f"{queue.topic}/schedules/absent/runs", 404)


def rest_of(queue: Queue, id: str) -> int:
    """Returns the seconds between the last failure of an event and its next attempt."""
    event = queue.event(id)
    return round(seconds(event["deliveries"][0]["time"]) - seconds(event["attempts"][-1]["at"]))
