"""Long requests that run as jobs."""

import json
import unittest
from contextlib import closing
from http.client import HTTPConnection

from nodes import WAIT_SECONDS_MAX, Node, SharedNodeTest, until

ASYNC = {"Prefer": "respond-async"}


class Jobs(SharedNodeTest):
    def finish(self, path, body):
        started = self.api.send("POST", path, body, ASYNC)
        self.assertEqual(started.status, 202, started.body)
        location = f"/v1/jobs/{started.json['id']}"
        until(lambda: self.api.get(location)["state"] != "running")
        self.assertEqual(self.api.delete(location), self.api.get(location))
        return self.api.get(location)

    def test_a_redrive_outlives_its_request_and_shows_its_progress(self):
        group = f"{self.topic}/groups/g"
        self.publish("bad")
        wanted = {"wait": "15s", "options": {"max_attempts": 1}}
        [delivery] = self.api.post(f"{group}/claim", wanted)["deliveries"]
        self.api.post(
            "/v1/settlements", {"settlements": [{"delivery_id": delivery["delivery_id"], "action": "fail"}]}
        )
        job = self.finish(f"{group}/redrive", {"all": True})
        self.assertEqual(job["state"], "succeeded", job)
        self.assertEqual(job["result"]["redriven"], 1)
        self.assertEqual(job["progress"]["redriven"], 1)
        self.assertEqual(self.api.post(f"{group}/claim", {"wait": "15s"})["deliveries"][0]["id"], "bad")

    def test_a_backfill_shows_its_progress_and_can_be_stopped(self) -> None:
        schedule = f"{self.topic}/schedules/minutely"
        self.api.put(schedule, {"cron": "* * * * *", "start": "2200-01-01T00:00:00Z"})
        period = {"from": "2020-01-01T00:01:00Z", "to": "2020-01-01T02:00:00Z"}
        job = self.finish(f"{schedule}/backfill", period)
        self.assertEqual(job["result"], {"accepted": 120, "duplicates": 0})
        self.assertEqual(job["progress"], job["result"] | {"total": 120})

        days = {"from": "2021-01-01T00:01:00Z", "to": "2021-01-07T00:00:00Z"}
        started = self.api.post(f"{schedule}/backfill", days, 202, ASYNC)
        self.assertEqual(self.api.delete(f"/v1/jobs/{started['id']}")["state"], "cancelled")
        # Each of these calls takes as long as several commands of the job would.
        counts = []
        for _ in range(3):
            self.assertEqual(self.api.post(f"{schedule}/backfill", period)["duplicates"], 120)
            counts.append(self.api.get(self.topic)["counters"]["due_total"])
        self.assertEqual(counts[-2], counts[-1])

    def test_a_failed_job_keeps_its_problem(self):
        job = self.finish("/v1/restore", b"no backup")
        self.assertEqual((job["state"], job["result"]["status"]), ("failed", 400))

    def test_an_unknown_job_names_its_node(self):
        self.api.get("/v1/jobs/1-0", 404)
        elsewhere = self.api.send("GET", "/v1/jobs/2-0")
        self.assertEqual((elsewhere.status, elsewhere.headers["connection"]), (503, "close"))
        self.assertIn("only node 2", elsewhere.json["detail"])


class Shares(unittest.TestCase):
    def test_one_connection_of_a_tenant_cannot_take_all_jobs(self):
        node = Node(self.addCleanup)
        group = "/v1/topics/t/groups/g"
        # Each job takes a letter at its start, and must leave the last one enough to go on with.
        node.api.put("/v1/topics/t", {"partitions": 1})
        node.api.post("/v1/topics/t/batch", {"events": [{}] * 1000})
        wanted = {"count": 1000, "wait": "15s", "options": {"max_attempts": 1}}
        deliveries = node.api.post(f"{group}/claim", wanted)["deliveries"]
        failures = [{"delivery_id": delivery["delivery_id"], "action": "fail"} for delivery in deliveries]
        node.api.post("/v1/settlements", {"settlements": failures})
        admin = node.api.using(node.api.post("/v1/auth/enable", None, 201)["token"])
        admin.put("/v1/identities/tenant", {"rights": [{"action": "manage", "topics": "t"}]}, 204)
        token = admin.post("/v1/tokens", {"identity": "tenant"}, 201)["token"]
        slow_redrive = {"all": True, "rate": 1}
        headers = ASYNC | {"Authorization": f"Bearer {token}"}
        connection = self.enterContext(closing(HTTPConnection("127.0.0.1", node.port, WAIT_SECONDS_MAX)))

        def start():
            connection.request("POST", f"{group}/redrive", json.dumps(slow_redrive), headers)
            with connection.getresponse() as response:
                return response.status, response.read()

        answers = [start() for _ in range(257)]
        self.assertEqual(admin.get(f"/v1/jobs/{json.loads(answers[255][1])['id']}")["state"], "running")
        self.assertEqual([status for status, _ in answers], [202] * 256 + [429])
        admin.call("POST", f"{group}/redrive", slow_redrive, 202, ASYNC)
