"""Neither jobs that keep failing nor a consumer's own backlog stop a consumer group."""

import time
import unittest

import nodes
from api_client import Client
from launcher import cluster
from nodes import SharedNodeTest, until


class FailingJobs(SharedNodeTest):
    def test_new_jobs_run_beside_jobs_that_always_fail(self):
        group = f"{self.topic}/groups/g"
        self.api.put(self.topic, {"partitions": 1})
        self.api.put(group, {}, 204)
        good = {f"good-{n}" for n in range(5)}
        ids = [f"bad-{n}" for n in range(3)] + sorted(good)
        self.api.post(f"{self.topic}/batch", {"events": [{"id": id} for id in ids]})
        for _ in range(25):
            [job] = self.api.post(f"{group}/claim", {"wait": "10s"})["deliveries"]
            outcome = {"action": "ack"} if job["id"] in good else {"action": "fail", "retry_in": "1ms"}
            self.api.post("/v1/settlements", {"settlements": [{"delivery_id": job["delivery_id"], **outcome}]})
            good.discard(job["id"])
            time.sleep(0.02)
        self.assertEqual(good, set())


class SlowConsumers(unittest.TestCase):
    def test_a_consumer_that_settles_late_at_another_node_is_paced(self):
        home, other, _ = self.enterContext(cluster(nodes.BINARY, 3, "--http-api"))
        api = Client(home.ports["http"])
        elsewhere = Client(other.ports["http"])
        api.put("/v1/topics/jobs", {"partitions": 1})
        api.post("/v1/topics/jobs/batch", {"events": [{"id": str(n)} for n in range(50)]})
        request = {"topics": ["jobs"], "credits": 8, "options": {"lease": "1s"}}
        with api.stream("/v1/groups/g/subscribe", request) as events:
            first = next(events)[2]
            next(delivery for _, _, delivery in events if delivery["id"] == first["id"])

            def is_paced():
                elsewhere.post("/v1/settlements", {"settlements": [{"delivery_id": first["delivery_id"], "action": "ack"}]})
                return "gets fewer" in home.log.read_text()

            until(is_paced)
