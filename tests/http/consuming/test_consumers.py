"""Consumer groups, claims, settlements and dead letters."""

from concurrent.futures import ThreadPoolExecutor

from api_client import escaped
from nodes import SharedNodeTest, until


class Consumers(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.group = f"{self.topic}/groups/{escaped('a/b')}"

    def claim(self, count=1):
        claimed = []
        while len(claimed) < count:
            wanted = {"wait": "15s", "count": count - len(claimed)}
            deliveries = self.api.post(f"{self.group}/claim", wanted)["deliveries"]
            self.assertTrue(deliveries)
            claimed += deliveries
        return claimed

    def settle(self, delivery, action, body=None, status=204):
        return self.api.post(f"/v1/deliveries/{escaped(delivery['delivery_id'])}/{action}", body, status)

    def test_a_long_poll_waits_for_an_event_whose_attempts_are_recorded(self):
        self.assertEqual(self.api.post(f"{self.group}/claim"), {"deliveries": []})
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.claim)
            self.publish("a", payload={"n": 1}, in_="200ms")
            [first] = waiting.result()
        self.assertEqual((first["payload"], first["attempt"], first["lease_ms"]), ({"n": 1}, 1, 30_000))
        self.settle(first, "renew")
        self.settle(first, "fail", {"reason": "no luck", "retry_in": "0s"})
        [second] = self.claim()
        self.assertGreater(int(second["fencing_token"]), int(first["fencing_token"]))
        self.assertEqual(self.settle(first, "ack", status=409)["code"], "lease_lost")
        self.settle(second, "release")
        [third] = self.claim()
        self.assertEqual(third["attempt"], 2)
        self.settle(third, "ack")
        shown = self.api.get(f"{self.topic}/events/a")
        attempts = [(of["group"], of["outcome"], of["reason"]) for of in shown["attempts"]]
        self.assertEqual(attempts, [("a/b", "failed", "no luck"), ("a/b", "succeeded", None)])
        self.assertEqual(shown["state"], "processed")

    def test_a_group_is_created_altered_paused_moved_and_deleted(self):
        self.api.put(self.group, {"ordered": True, "lease": "1m", "filter": {"a": "b"}}, 204)
        self.api.put(self.group, {"ordered": False}, 400)
        self.api.patch(self.group, {"max_attempts": 3}, 204)
        self.api.post(f"{self.group}/pause", None, 204)
        self.publish("a", meta={"a": "b"})
        shown = until(lambda: (group := self.api.get(self.group))["lag"] and group)
        expected = {"ordered": True, "lease": "1m", "filter": {"a": "b"}, "max_attempts": 3, "paused": True}
        self.assertLessEqual(expected.items(), shown.items())
        self.assertIn(shown, self.api.get("/v1/groups")["groups"])
        self.assertEqual(self.api.post(f"{self.group}/claim")["deliveries"], [])
        self.api.post(f"{self.group}/resume", None, 204)
        self.settle(self.claim()[0], "ack")
        self.api.post(f"{self.group}/seek", {"to": "earliest"})
        self.assertEqual(self.claim()[0]["id"], "a")
        [held] = self.api.get(f"{self.topic}/events?state=open&group=a%2Fb")["events"]
        self.assertEqual(held["delivery"]["state"], "open")
        self.assertEqual(self.api.delete(f"{self.group}?force=true")["open"], 1)
        self.assertEqual(self.api.get(f"{self.topic}/groups")["groups"], [])

    def test_dead_letters_are_listed_redriven_and_discarded(self):
        self.api.post(f"{self.topic}/batch", {"events": [{"id": id} for id in "abc"]})
        failures = [
            {"delivery_id": of["delivery_id"], "action": "fail", "give_up": True, "reason": f"bad {of['id']}"}
            for of in self.claim(3)
        ]
        done = self.api.post(
            "/v1/settlements", {"settlements": [*failures, {"delivery_id": "x", "action": "ack"}]}
        )
        self.assertEqual([result["ok"] for result in done["results"]], [True, True, True, False])
        letters = {
            of["id"]: of["letter"] for of in self.api.get(f"{self.group}/dead-letters")["dead_letters"]
        }
        self.assertEqual(self.api.get(f"{self.group}/dead-letters/{letters['a']}")["reason"], "bad a")
        for vague in [{}, {"letters": []}, {"all": True, "letters": [letters["a"]]}]:
            self.api.post(f"{self.group}/redrive", vague, 400)
            self.api.post(f"{self.group}/discard", vague, 400)
        dry = self.api.post(f"{self.group}/redrive", {"all": True, "dry_run": True})
        self.assertEqual((dry["matched"], dry["redriven"]), (3, 0))
        self.assertEqual(
            self.api.post(f"{self.group}/redrive", {"reason": "bad b"})["letters"], [letters["b"]]
        )
        self.assertEqual(self.claim()[0]["id"], "b")
        self.assertEqual(self.api.post(f"{self.group}/discard", {"letters": [letters["a"]]})["discarded"], 1)
        self.assertEqual(self.api.get(self.group)["dead"], 1)

    def test_several_topics_are_claimed_and_streamed_by_a_pattern(self):
        topics, pattern = {f"{self.name}-a", f"{self.name}-b"}, [f"{self.name}-*"]
        for topic in topics:
            self.api.post(f"/v1/topics/{topic}/events", {}, 201)
        wanted = {"topics": pattern, "wait": "15s"}
        claimed = [self.api.post("/v1/groups/pull/claim", wanted)["deliveries"][0] for _ in topics]
        self.assertEqual({delivery["topic"] for delivery in claimed}, topics)
        with self.api.stream("/v1/groups/push/subscribe", {"topics": pattern}) as events:
            streamed = [next(events)[2] for _ in topics]
            for delivery in streamed:
                self.settle(delivery, "ack")
        self.assertEqual({delivery["topic"] for delivery in streamed}, topics)

    def test_a_pattern_from_latest_gets_the_first_event_of_a_later_topic(self):
        wanted = {"topics": [f"{self.name}-*"], "options": {"from": "latest"}}
        self.assertIn("start at a time", self.api.post("/v1/groups/g/claim", wanted, 400)["detail"])
        with self.api.stream("/v1/groups/g/subscribe", wanted) as events:
            self.api.post(f"/v1/topics/{self.name}-new/events", {"id": "first"}, 201)
            self.assertEqual(next(events)[2]["id"], "first")

    def test_a_lease_is_no_longer_than_a_worker_may_be_silent(self):
        self.publish("x")
        wanted = {"wait": "15s", "options": {"lease": "6h"}}
        [delivery] = self.api.post(f"{self.topic}/groups/g/claim", wanted)["deliveries"]
        self.assertEqual(delivery["lease_ms"], 3_600_000)
