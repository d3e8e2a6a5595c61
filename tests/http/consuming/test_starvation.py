"""Neither failing jobs, nor busy partitions, nor a consumer's own backlog keep events from a consumer."""

import time
import unittest

import kafka_requests as kafka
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
            self.api.post(
                "/v1/settlements", {"settlements": [{"delivery_id": job["delivery_id"], **outcome}]}
            )
            good.discard(job["id"])
            time.sleep(0.02)
        self.assertEqual(good, set())


class KafkaFetches(unittest.TestCase):
    def test_a_client_that_keeps_its_order_of_partitions_gets_records_from_all(self):
        # This memory limits a fetch to 8 MiB.
        node = nodes.Node(self.addCleanup, *kafka.FLAGS, "--buffer-memory=128MiB")
        node.api.put("/v1/topics/wide", {"partitions": 14})
        for batch in range(8):
            events = [{"key": f"{batch}-{n}", "payload": "x" * 100_000} for n in range(35)]
            node.api.post("/v1/topics/wide/batch", {"events": events})
        served = set()
        for _ in range(40):
            sizes = kafka.fetch_sizes(node, "wide", 14)
            self.assertLess(sum(size > 900_000 for _, size in sizes), 10, "the node's limit applies")
            served |= {index for index, (_, size) in enumerate(sizes) if size > 0}
            if len(served) == 14:
                break
        self.assertEqual(served, set(range(14)))


class SlowConsumers(unittest.TestCase):
    """The consumer's stream is on one node, and it settles at another."""

    @classmethod
    def setUpClass(cls):
        cls.home, other, _ = cls.enterClassContext(cluster(nodes.BINARY, 3, "--http-api"))
        cls.api = Client(cls.home.ports["http"])
        cls.elsewhere = Client(other.ports["http"])

    def setUp(self):
        self.name = self._testMethodName
        self.topic = f"/v1/topics/{self.name}"
        self.api.put(self.topic, {"partitions": 1})
        self.api.post(f"{self.topic}/batch", {"events": [{"id": str(n)} for n in range(50)]})

    def subscribe(self):
        request = {"topics": [self.name], "credits": 8, "options": {"lease": "1s"}}
        return self.api.stream("/v1/groups/g/subscribe", request)

    def settle_late_until_paced(self, delivery):
        def is_paced():
            settlement = {"delivery_id": delivery["delivery_id"], "action": "ack"}
            self.elsewhere.post("/v1/settlements", {"settlements": [settlement]})
            return any(
                "gets fewer" in line and self.name in line for line in self.home.log.read_text().splitlines()
            )

        until(is_paced)

    def test_late_settlements_of_the_stream_pace_it(self):
        with self.subscribe() as events:
            first = next(events)[2]
            next(delivery for _, _, delivery in events if delivery["id"] == first["id"])
            self.settle_late_until_paced(first)

    def test_late_settlements_of_an_earlier_stream_pace_the_next_one(self):
        with self.subscribe() as events:
            left_over = next(events)[2]
        until(lambda: self.api.get(f"{self.topic}/groups/g")["members"] == 0)
        with self.subscribe():
            self.settle_late_until_paced(left_over)
