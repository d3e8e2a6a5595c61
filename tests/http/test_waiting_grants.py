"""A subscription checks a delivery that has waited for a credit before it sends it."""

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
            self.api.post("/v1/settlements", {"settlements": [{"delivery_id": first["delivery_id"], "action": "ack"}]})
            until(lambda: self.api.get(group)["open"] == 0)
            self.assertLess(self.api.send("POST", f"{group}/resume").status, 300)
            self.assertEqual(next(events)[2]["attempt"], 1)
