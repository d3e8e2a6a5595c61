"""Webhooks, endpoints, recurring schedules and the development clock."""

import json
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

from api_client import escaped
from nodes import Node, Receiver, SharedNodeTest, until


class Webhooks(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.receiver = Receiver(self.addCleanup)

    def test_one_call_posts_to_a_url_and_no_response_shows_its_headers(self):
        wanted = {"url": f"{self.receiver.url}/in?a=1", "body": {"n": 1}, "headers": {"X-Key": "s3cret"}}
        receipt = self.api.post("/v1/webhooks", wanted | {"id": "hook", "in": "1h"}, 201)
        self.assertEqual(self.api.post("/v1/webhooks", wanted | {"id": "hook"})["status"], "duplicate")
        topic = f"/v1/topics/{receipt['topic']}"
        shown = [self.api.get(path) for path in (f"{topic}/events/hook", f"{topic}/events", "/v1/due")]
        with self.api.stream(f"{topic}/tail") as events:
            self.api.patch(f"{topic}/events/hook", {"in": "0s"})
            shown.append(next(events))
        for answer in map(json.dumps, shown):
            self.assertIn(wanted["url"], answer)
            self.assertNotIn("s3cret", answer)
        path, headers, body = self.receiver.next()
        self.assertEqual((path, json.loads(body)), ("/in?a=1", {"n": 1}))
        self.assertEqual((headers["x-key"], headers["content-type"]), ("s3cret", "application/json"))
        [attempt] = until(lambda: self.api.get(f"{topic}/events/hook")["attempts"])
        self.assertEqual((attempt["outcome"], attempt["status"]), ("succeeded", 200))

    def test_a_webhook_is_replaced_only_by_a_webhook(self):
        first = {"url": f"{self.receiver.url}/old", "id": "w", "in": "1h"}
        topic = f"/v1/topics/{self.api.post('/v1/webhooks', first, 201)['topic']}"
        self.assertIn("holds webhooks", self.api.put(f"{topic}/events/w", {"in": "2h"}, 400)["detail"])
        self.assertIn("holds webhooks", self.api.put(f"{topic}/schedules/w", {"every": "1h"}, 400)["detail"])
        second = {"url": f"{self.receiver.url}/new", "id": "w", "headers": {"X-Key": "k"}, "replace": True}
        self.api.post("/v1/webhooks", second | {"every": "1h"}, 400)
        self.assertIn("does not keep the old time", self.api.post("/v1/webhooks", second, 400)["detail"])
        second |= {"in": "0s"}
        self.assertEqual(self.api.post("/v1/webhooks", second, 201)["replaced"], 1)
        path, headers, _ = self.receiver.next()
        self.assertEqual((path, headers["x-key"]), ("/new", "k"))
        self.assertEqual(self.api.post("/v1/webhooks", second)["status"], "duplicate")
        self.api.post("/v1/webhooks", second | {"debounce": True}, 201)
        self.assertEqual(self.receiver.next()[0], "/new")

    def test_a_full_origin_asks_for_a_retry(self):
        later = {"url": f"{self.receiver.url}/in", "in": "1h"}
        self.api.patch(f"/v1/topics/{self.api.post('/v1/webhooks', later, 201)['topic']}", {"max_pending": 1})
        self.assertEqual(self.api.post("/v1/webhooks", later, 429)["code"], "topic_full")

    def test_the_group_of_an_origin_cannot_be_deleted(self):
        topic = "/v1/topics/" + self.api.post("/v1/webhooks", {"url": self.receiver.url}, 201)["topic"]
        self.receiver.next()
        self.api.delete(f"{topic}/endpoints/origin", 204)
        refused = self.api.delete(f"{topic}/groups/endpoint:origin?force=true", 400)
        self.assertIn("delete the topic instead", refused["detail"])

    def test_a_reason_hides_the_path_of_an_endpoint(self):
        self.api.put(
            f"{self.topic}/endpoints/shop", {"target": f"{self.receiver.url}/500/hidden-path?key=k3y"}
        )
        self.publish("a")
        reason = until(lambda: self.api.get(f"{self.topic}/events/a")["attempts"])[0]["reason"]
        self.assertIn("Cannot POST (hidden)", reason)
        self.assertNotIn("k3y", reason)

    def test_an_endpoint_shows_its_breaker_and_hides_its_secrets(self):
        endpoint, secret = f"{self.topic}/endpoints/shop", "whsec_" + "A" * 32
        wanted = {"target": f"{self.receiver.url}/500", "headers": {"X-Key": "s3cret"}, "secrets": [secret]}
        created = self.api.put(endpoint, wanted | {"breaker_failures": 1})
        self.assertEqual((created["header_names"], created["signed"]), (["X-Key"], True))
        self.publish("a", payload=[1])
        _, headers, body = self.receiver.next()
        self.assertEqual(
            (headers["x-key"], headers["content-type"], body), ("s3cret", "application/json", b"[1]")
        )
        self.assertIn("webhook-signature", headers)
        until(lambda: (self.api.get(endpoint)["breaker"] or {}).get("state") == "open")
        self.assertEqual(until(lambda: self.api.get(f"{self.topic}/events/a")["attempts"])[0]["status"], 500)
        listed = json.dumps([created, self.api.get("/v1/endpoints")])
        self.assertFalse("s3cret" in listed or secret in listed)
        self.api.delete(endpoint, 204)
        self.assertEqual(self.api.get(f"{self.topic}/endpoints")["endpoints"], [])


class Schedules(SharedNodeTest):
    def test_a_schedule_is_set_paused_triggered_backfilled_and_deleted(self):
        receipt = self.publish("nightly", cron="30 2 * * *", zone="Asia/Tokyo", start="2099-01-01", count=2)
        self.assertEqual((receipt["status"], receipt["due"]), ("recurring", "2098-12-31T17:30:00.000Z"))
        schedule = f"{self.topic}/schedules/nightly"
        self.assertEqual(self.api.get(schedule)["next"], [receipt["due"], "2099-01-01T17:30:00.000Z"])
        options = {"every": "1d", "jitter": "1s", "catch_up": "latest", "grace": "5m"}
        self.assertLessEqual(options.items(), self.api.put(schedule, options | {"payload": "x"}).items())
        self.assertEqual(self.api.post(f"{schedule}/pause")["next"], [])
        self.assertTrue(self.api.post(f"{schedule}/resume")["next"])
        self.assertTrue(self.api.post(f"{schedule}/trigger")["accepted"])
        period = {"from": "2020-01-01Z", "to": "2020-01-03Z"}
        self.assertEqual(self.api.post(f"{schedule}/backfill", period)["accepted"], 3)
        self.api.delete(schedule, 204)
        self.assertEqual(self.api.get(f"{self.topic}/schedules")["schedules"], [])
        self.api.delete(schedule, 404)


class Clock(unittest.TestCase):
    def test_a_resumed_schedule_keeps_the_occurrence_that_its_jitter_delays(self):
        api, topic = Node(self.addCleanup).api, "/v1/topics/t"
        daily = {"id": "s", "cron": "0 0 * * *", "jitter": "23h", "start": "2099-01-01", "end": "2099-01-02"}
        due = datetime.fromisoformat(api.post(f"{topic}/events", daily, 201)["due"])
        self.assertGreater(due.hour, 0, "the test needs an occurrence with a long delay")
        api.post(f"{topic}/schedules/s/pause")
        ahead = due - timedelta(minutes=30) - datetime.fromisoformat(api.get("/v1/clock")["time"])
        api.post("/v1/dev/clock", {"advance": f"{int(ahead.total_seconds())}s"})
        api.post(f"{topic}/schedules/s/resume")
        planned = until(lambda: api.get(f"{topic}/events")["events"])
        self.assertEqual(datetime.fromisoformat(planned[0]["due"]), due)

    def test_an_edit_of_a_schedule_continues_its_count(self):
        api, schedule = Node(self.addCleanup).api, "/v1/topics/t/schedules/s"
        wanted = {"every": "1d", "count": 3, "start": "2099-01-01Z"}
        times = api.put(schedule, wanted)["next"]
        ahead = datetime.fromisoformat(times[0]) - datetime.fromisoformat(api.get("/v1/clock")["time"])
        api.post("/v1/dev/clock", {"advance": f"{int(ahead.total_seconds()) + 3600}s"})
        self.assertEqual(api.put(schedule, wanted | {"payload": "corrected"})["next"], times[1:])

    def test_a_patient_advance_waits_for_a_slow_handler(self):
        api = Node(self.addCleanup).api
        api.post("/v1/topics/t/events", {"id": "a", "in": "1h"}, 201)
        self.assertEqual(
            api.post("/v1/dev/clock", {"advance": "1s", "patience": "1h"}, 400)["field"], "patience"
        )
        with (
            api.stream("/v1/groups/g/subscribe", {"topics": ["t"]}) as deliveries,
            ThreadPoolExecutor() as pool,
        ):
            advance = pool.submit(api.post, "/v1/dev/clock", {"advance": "1d", "patience": "1m"})
            delivery = next(deliveries)[2]
            time.sleep(3)
            api.post(f"/v1/deliveries/{escaped(delivery['delivery_id'])}/ack", None, 204)
            advance.result()
        self.assertEqual(
            [each["outcome"] for each in api.get("/v1/topics/t/events/a")["attempts"]], ["succeeded"]
        )

    def test_an_advance_fires_what_falls_due_in_order_and_the_allow_list_applies(self):
        receiver = Receiver(self.addCleanup)
        api = Node(self.addCleanup, "--webhooks", f"{receiver.url}/in/").api
        api.post("/v1/webhooks", {"url": f"{receiver.url}/other"}, 400)
        for name, timing in [("late", {"in": "29d"}), ("early", {"in": "1h"}), ("never", {"in": "31d"})]:
            api.post("/v1/webhooks", {"url": f"{receiver.url}/in/{name}", **timing}, 201)
        weekly = api.post(
            "/v1/webhooks", {"url": f"{receiver.url}/in/weekly", "every": "7d", "count": 2}, 201
        )
        self.assertEqual(weekly["status"], "recurring")
        before = datetime.fromisoformat(api.get("/v1/clock")["time"])
        self.assertEqual(api.post("/v1/dev/clock", {"advance": "30d"})["ahead"], "30d")
        paths = [receiver.next()[0] for _ in range(4)]
        self.assertEqual(
            (sorted(paths[:3]), paths[3]), (["/in/early", "/in/weekly", "/in/weekly"], "/in/late")
        )
        self.assertTrue(receiver.requests.empty())
        me = api.get("/v1/me")
        self.assertTrue(me["dev"])
        self.assertLess(
            abs(datetime.fromisoformat(me["time"]) - before - timedelta(30)), timedelta(minutes=1)
        )
