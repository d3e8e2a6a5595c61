"""The nodes of a cluster together serve an endpoint at its rate."""

import time
import unittest

import nodes
from api_client import Client
from launcher import cluster
from nodes import Receiver, until

TOPIC = "/v1/topics/texts"
RATE = 20


class ClusterRate(unittest.TestCase):
    def test_backlogs_in_one_partition_and_in_all_get_the_rate_and_no_more(self):
        receiver = Receiver(self.addCleanup)
        members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api", f"--webhooks={receiver.url}/"))
        api = Client(members[0].ports["http"])
        api.put(TOPIC, {})
        api.put(f"{TOPIC}/endpoints/gateway", {"target": f"{receiver.url}/in", "rate": RATE})

        def keeps_up():
            began = time.monotonic()
            before = receiver.requests.qsize()
            time.sleep(3)
            after = receiver.requests.qsize()
            ended = time.monotonic()
            # The upper bound counts from the publish, so a receiver that stalls and catches up cannot exceed it.
            self.assertLessEqual(after - earlier_posts, RATE * (ended - published_at + 1) + len(members))
            return after - before >= 0.85 * RATE * (ended - began)

        for keys in ["one"], [f"k{n}" for n in range(10)]:
            published_at = time.monotonic()
            earlier_posts = receiver.requests.qsize()
            api.post(f"{TOPIC}/batch", {"events": [{"key": key} for key in keys] * (1000 // len(keys))})
            until(keeps_up)
