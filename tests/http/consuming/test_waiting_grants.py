"""A subscription checks a delivery that has waited for a credit, and paces a consumer that is behind."""

import time

from nodes import SharedNodeTest, until


class WaitingGrants(SharedNodeTest):
    def test_a_pause_reaches_the_deliveries_that_wait_for_a_credit(self):
        group = f"{self.topic}/groups/g"
        self.api.put(self.topic, {"partitions": 2})
        self.api.post(f"{self.topic}/batch", {"events": [{"id": str(n)} for n in range(20)]})
        request = {"topics": [self.name], "credits": 1, "options": {"lease": "10m"}}
        with self.api.stream("/v1/groups/g/subscribe", request) as events:
            first = next(events)[2]
            until(lambda: self.api.get(group)["open"] == 2)
            self.assertLess(self.api.send("POST", f"{group}/pause").status, 300)
            time.sleep(1)
            self.api.post(
                "/v1/settlements", {"settlements": [{"delivery_id": first["delivery_id"], "action": "ack"}]}
            )
            until(lambda: self.api.get(group)["open"] == 0)
            self.assertLess(self.api.send("POST", f"{group}/resume").status, 300)
            self.assertEqual(next(events)[2]["attempt"], 1)

    def test_a_consumer_that_is_busy_with_an_earlier_stream_is_paced(self):
        self.api.put(self.topic, {"partitions": 1})
        self.api.post(f"{self.topic}/batch", {"events": [{"id": str(n)} for n in range(50)]})
        request = {"topics": [self.name], "credits": 8, "options": {"lease": "1s"}}
        with self.api.stream("/v1/groups/g/subscribe", request) as events:
            left_over = {"delivery_id": next(events)[2]["delivery_id"], "action": "ack"}
        until(lambda: self.api.get(f"{self.topic}/groups/g")["members"] == 0)

        def is_paced():
            self.api.post("/v1/settlements", {"settlements": [left_over]})
            return any(
                "gets fewer" in line and self.name in line for line in self.node.log.read_text().splitlines()
            )

        with self.api.stream("/v1/groups/g/subscribe", request):
            until(is_paced)
