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
            began, before = time.monotonic(), receiver.requests.qsize()
            time.sleep(3)
            count, seconds = receiver.requests.qsize() - before, time.monotonic() - began
            self.assertLessEqual(count, RATE * (seconds + 1) + len(members))
            return count >= 0.85 * RATE * seconds

        for keys in ["one"], [f"k{n}" for n in range(10)]:
            api.post(f"{TOPIC}/batch", {"events": [{"key": key} for key in keys] * (1000 // len(keys))})
            until(keeps_up)
