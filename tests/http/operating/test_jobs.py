"""Long requests that run as jobs."""

from nodes import SharedNodeTest, until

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
        self.api.post("/v1/settlements", {"settlements": [{"delivery_id": delivery["delivery_id"], "action": "fail"}]})
        job = self.finish(f"{group}/redrive", {"all": True})
        self.assertEqual(job["state"], "succeeded", job)
        self.assertEqual(job["result"]["redriven"], 1)
        self.assertEqual(job["progress"]["redriven"], 1)
        self.assertEqual(self.api.post(f"{group}/claim", {"wait": "15s"})["deliveries"][0]["id"], "bad")

    def test_a_failed_job_keeps_its_problem(self):
        job = self.finish("/v1/restore", b"no backup")
        self.assertEqual((job["state"], job["result"]["status"]), ("failed", 400))

    def test_an_unknown_job_names_its_node(self):
        self.api.get("/v1/jobs/1-0", 404)
        self.assertIn("only node 2", self.api.get("/v1/jobs/2-0", 503)["detail"])
