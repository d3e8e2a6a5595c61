"""Transactions of one call."""

from nodes import SharedNodeTest

ROUTE = "/v1/transactions"


class Transactions(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.out = f"{self.name}.out"
        self.api.put(f"/v1/topics/{self.out}", {"partitions": 3, "max_payload_bytes": 8, "max_pending": 20})
        self.events = [{"topic": self.out, "id": f"e{n}"} for n in range(12)]
        self.publish("input")

    def claim(self):
        wanted = {"wait": "15s", "options": {"backoff": "1ms"}}
        return [self.api.post(f"{self.topic}/groups/g/claim", wanted)["deliveries"][0]["delivery_id"]]

    def progress(self):
        """Returns the numbers of unacknowledged inputs, due outputs and scheduled outputs."""
        counters = self.api.get(f"/v1/topics/{self.out}")["counters"]
        return self.api.get(f"{self.topic}/groups/g")["lag"], counters["due_total"], counters["scheduled"]

    def test_a_commit_spans_partitions_and_happens_once(self):
        work = {
            "acks": self.claim(),
            "events": [*self.events, {"topic": self.out, "in": "1h"}, self.events[0]],
        }
        results = self.api.post(ROUTE, work)["results"]
        self.assertEqual([of["status"] for of in results], ["accepted"] * 13 + ["duplicate"])
        self.assertGreater(len({of["partition"] for of in results}), 1)
        self.assertEqual(self.progress(), (0, 12, 1))
        problem = self.api.post(ROUTE, work, 409)
        self.assertEqual((problem["code"], problem["field"]), ("lease_lost", "acks[0]"))
        self.assertEqual(self.progress(), (0, 12, 1))

    def test_a_refused_event_aborts_all_and_the_delivery_comes_again(self):
        long = [*self.events, {"topic": self.out, "payload": "more than 8"}]
        self.assertEqual(
            self.api.post(ROUTE, {"acks": self.claim(), "events": long}, 413)["field"], "events[12]"
        )
        many = {"events": [{"topic": self.out, "in": "1h"}] * 61}
        self.assertEqual(self.api.post(ROUTE, many, 429)["retry"], "later")
        self.assertEqual(self.api.post(ROUTE, many | {"acks": self.claim()}, 429)["retry"], "never")
        self.assertEqual(self.progress(), (1, 0, 0))
        self.api.post(ROUTE, {"acks": self.claim(), "events": self.events})
        self.assertEqual(self.progress(), (0, 12, 0))

    def test_an_invalid_request_leaves_the_delivery_open(self):
        acks = self.claim()
        for field, work in [
            ("acks[1]", {"acks": [*acks, "nonsense"]}),
            ("events[0].topic", {"events": [{}]}),
            ("events[0].payload_base64", {"events": [{"topic": self.out, "payload_base64": "?"}]}),
            (None, {"events": self.events[:1] * 4097}),
        ]:
            self.assertEqual(self.api.post(ROUTE, {"acks": acks} | work, 400).get("field"), field)
        named = self.api.post(f"/v1/topics/{self.out}/events", {}, 400, {"chronon-transaction-id": "t"})
        self.assertIn("only to the gRPC calls", named["detail"])
        self.assertEqual(self.api.post(ROUTE, {"acks": acks}), {"results": []})
        self.assertEqual(self.progress(), (0, 0, 0))
