"""A new cluster has all of its features as soon as it has a quorum."""

import http.client
import json
import time
import unittest
from contextlib import closing

import nodes
from cluster import cluster


def call(node, method, path, body=None):
    with closing(http.client.HTTPConnection(node.address("http"), timeout=30)) as connection:
        connection.request(method, path, body and json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response)


class Founding(unittest.TestCase):
    def test_two_of_three_nodes_take_a_webhook_and_one_still_reports_its_status(self):
        with cluster(nodes.BINARY, 3, "--webhooks=http://127.0.0.1:*/", absent=1) as (first, second):
            url = f"http://{first.address('http')}/never"
            webhook = {"url": url, "id": "a", "cron": "0 0 29 2 *", "catch_up": "skip"}
            status, answer = call(first, "POST", "/v1/webhooks", webhook)
            self.assertLess(status, 300, answer)
            second.kill()
            # With access control in use, a node without a quorum refuses calls after 10 s.
            time.sleep(11)
            status, answer = call(first, "GET", "/v1/cluster")
            self.assertEqual(status, 200, answer)
