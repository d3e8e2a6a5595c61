"""Bad events beside good ones, deliveries that wait, and the keys, signatures and traces of posts."""

import base64
import hmac
import http.server
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from typing import Any

from nodes import Node, Server, SharedNodeTest, chronon, until
from waiting import slowdown

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@dataclass
class Post:
    path: str
    headers: Message
    body: str


class EndpointTest(SharedNodeTest):
    """Its receiver obeys the body: a status, `hang`, or `stall`, which fails once and then hangs."""

    def setUp(self) -> None:
        super().setUp()
        self.posts: list[Post] = []
        self.unblocked = threading.Event()
        test = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
                test.posts.append(Post(self.path, self.headers, body))
                if body == "stall":
                    body = "422" if self.headers["chronon-attempt"] == "1" else "hang"
                if body == "hang":
                    test.unblocked.wait()
                    return
                self.send_response(int(body) if body.isdigit() else 200)
                if body == "429":
                    self.send_header("retry-after", "1")
                self.send_header("content-length", "0")
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        server = Server(self.addCleanup, Handler)
        self.addCleanup(self.unblocked.set)
        self.url = server.url
        self.origin = f"webhook.http.127.0.0.1.{server.server_port}"
        self.endpoint = f"{self.topic}/endpoints/shop"
        self.deletion = f"{self.topic}?confirm={self.name}"
        for topic in self.name, self.origin:
            self.addCleanup(self.api.exchange, "DELETE", f"/v1/topics/{topic}?confirm={topic}")

    def create(self, **settings: Any) -> None:
        self.assertLess(self.api.send("PUT", self.topic, {"partitions": 1}).status, 300)
        self.api.put(self.endpoint, {"target": f"{self.url}/in", **settings})

    def send(self, body: str, count: int = 1) -> None:
        self.api.post(f"{self.topic}/batch", {"events": [{"payload": body}] * count})

    def count(self, body: str) -> int:
        return sum(post.body == body for post in self.posts)

    def await_posts(self, body: str, count: int = 1) -> None:
        until(lambda: self.count(body) >= count)

    def await_open_breaker(self) -> None:
        until(lambda: (self.api.get(self.endpoint)["breaker"] or {}).get("state") == "open")


class BadEvents(EndpointTest):
    def test_rejected_events_become_dead_letters_and_hold_up_nothing(self) -> None:
        self.create(max_attempts=3, backoff="10ms")
        self.send("422", 30)
        self.send("good")
        self.await_posts("good")
        self.await_posts("422", 90)

    def test_an_outage_holds_no_events_that_have_a_single_attempt(self) -> None:
        self.create(concurrency=2)
        self.api.post(f"{self.topic}/batch", {"events": [{"payload": "503", "max_attempts": 1}] * 300})
        self.await_open_breaker()
        self.await_posts("503", self.count("503") + 2)
        self.assertLessEqual(self.api.get(f"{self.topic}/groups")["groups"][0]["open"], 2)

    def test_an_event_with_a_single_attempt_releases_no_held_retries(self) -> None:
        self.create(max_attempts=6, backoff="200ms")
        self.send("401", 40)
        self.await_posts("401", 40)
        self.await_open_breaker()
        self.api.post(f"{self.topic}/batch", {"events": [{"payload": "403", "max_attempts": 1}]})
        self.await_posts("403")
        self.await_posts("401", self.count("401") + 2)
        time.sleep(1)
        self.assertLess(self.count("401"), 80)

    def test_held_retries_make_room_within_a_limit_of_concurrency(self) -> None:
        self.create(backoff="10ms", max_backoff="10ms", max_attempts=100)
        self.api.put(f"{self.endpoint}/limits", {"concurrency": 2})
        self.send("500", 4)
        self.await_open_breaker()
        # The probes follow after 1, 2, 4 and 8 seconds. The next would take 16.
        self.await_posts("500", 9)
        self.send("good")
        began = time.monotonic()
        self.await_posts("good")
        self.assertLess(time.monotonic() - began, 12 * slowdown())

    def test_a_good_event_passes_amid_refused_ones(self) -> None:
        self.create()
        self.send("404", 50)
        self.send("good")
        self.send("403", 50)
        self.await_posts("good")

    def test_a_new_event_probes_ahead_of_a_run_of_poison(self) -> None:
        self.create()
        self.send("500", 200)
        self.await_open_breaker()
        self.assertLess(self.count("500"), 30, "a receiver that seems dead must be spared")
        self.send("good", 10)
        self.await_posts("good", 10)

    def test_a_good_event_is_found_amid_a_run_of_poison(self) -> None:
        self.create(backoff="10ms")
        bodies = ["500"] * 25 + ["good"] + ["500"] * 25
        self.api.post(f"{self.topic}/batch", {"events": [{"payload": body} for body in bodies]})
        self.await_posts("good")
        earlier = self.posts[: [post.body for post in self.posts].index("good")]
        self.assertLess(sum(post.headers["chronon-attempt"] != "1" for post in earlier), 5)

    def test_hanging_retries_take_half_of_the_slots(self) -> None:
        self.create(timeout="5m", backoff="10ms")
        self.send("stall", 100)
        self.await_posts("stall", 104)
        self.send("good", 20)
        self.await_posts("good", 20)
        self.assertEqual(self.count("stall"), 104)

    def test_retries_and_fresh_events_share_the_rate(self) -> None:
        self.create(backoff="10ms", max_backoff="10ms", max_attempts=0, rate=40)
        self.send("422", 30)
        self.send("good", 60)
        self.await_posts("good", 60)
        self.assertGreater(self.count("422"), 30)

    def test_an_event_that_always_gets_retry_after_leaves_time_for_others(self) -> None:
        self.create(concurrency=1, max_attempts=0)
        self.send("429")
        self.send("good", 30)
        self.await_posts("good", 30)

    def test_a_dead_path_yields_to_the_rest_of_its_origin(self) -> None:
        self.api.post("/v1/webhooks", {"url": f"{self.url}/gone", "body": "410"}, 201)
        self.api.put(f"/v1/topics/{self.origin}/endpoints/origin", {"timeout": f"{2 * slowdown()}s"})
        for number in range(121):
            body = "good" if number == 80 else "hang"
            self.api.post("/v1/webhooks", {"url": f"{self.url}/{body}?n={number}", "body": body}, 201)
        self.await_posts("good")
        self.assertLess(self.count("hang"), 60)
        self.assertEqual(self.count("410"), 1)

    def test_a_pause_by_410_shows_in_the_metrics(self) -> None:
        self.create()
        self.send("410")
        series = f'chronon_endpoint_paused{{topic="{self.name}",endpoint="shop"}} 1'
        until(lambda: series.encode() in self.api.exchange("GET", "/metrics").body)


class WaitingDeliveries(EndpointTest):
    def posts_after(self, change: Callable[[], object], **fields: str) -> list[Post]:
        """Makes a change while the node holds a retry that waits for a slot, and then frees the slot."""
        self.create(concurrency=2, timeout="5m", backoff="10ms", max_attempts=2)
        self.send("stall")
        self.await_posts("stall", 2)
        self.publish("late", payload="422", **fields)
        self.await_posts("422")
        time.sleep(0.3)
        change()
        self.unblocked.set()
        time.sleep(1)
        return self.posts[3:]

    def test_a_paused_endpoint_keeps_the_delivery_and_its_attempt(self) -> None:
        group = f"{self.topic}/groups/endpoint:shop"
        self.assertEqual(self.posts_after(lambda: self.api.post(f"{group}/pause", None, 204)), [])
        self.api.post(f"{group}/resume", None, 204)
        self.await_posts("422", 2)
        self.assertEqual(self.posts[3].headers["chronon-attempt"], "2")

    def test_a_paused_topic_posts_nothing(self) -> None:
        self.assertEqual(self.posts_after(lambda: self.api.post(f"{self.topic}/pause")), [])

    def test_a_removed_endpoint_posts_nothing(self) -> None:
        self.assertEqual(self.posts_after(lambda: self.api.delete(self.endpoint, 204)), [])

    def test_a_deleted_topic_posts_nothing(self) -> None:
        self.assertEqual(self.posts_after(lambda: self.api.delete(self.deletion)), [])

    def test_an_expired_event_is_not_posted(self) -> None:
        def expire() -> None:
            until(lambda: self.api.get(f"{self.topic}/events/late")["state"] == "expired")

        self.assertEqual(self.posts_after(expire, ttl=f"{3 * slowdown()}s"), [])

    def test_a_waiting_delivery_gets_the_new_settings(self) -> None:
        settings = {"target": f"{self.url}/new", "headers": {"X-Key": "k"}, "secrets": ["whsec_" + "A" * 32]}
        self.posts_after(lambda: self.api.put(self.endpoint, settings))
        self.await_posts("422", 2)
        self.assertEqual((self.posts[3].path, self.posts[3].headers["x-key"]), ("/new", "k"))
        self.assertIn("webhook-signature", self.posts[3].headers)
        self.assertEqual(self.posts[3].headers["webhook-id"], self.posts[2].headers["webhook-id"])


class Requests(EndpointTest):
    def test_signing_with_an_unpadded_secret_keeps_the_url_of_a_waiting_webhook(self) -> None:
        self.api.post("/v1/webhooks", {"url": f"{self.url}/own", "id": "w", "in": "1h", "body": "b"}, 201)
        topic = f"/v1/topics/{self.origin}"
        self.api.put(f"{topic}/endpoints/origin", {"target": f"{self.url}/"}, 400)
        self.api.put(f"{topic}/endpoints/second", {"target": f"origin:{self.url}"}, 400)
        self.api.delete(f"{topic}/endpoints/origin", 204)
        self.api.put(f"{topic}/endpoints/origin", {"target": f"{self.url}/"}, 400)
        key = bytes(range(32))
        secret = "whsec_" + base64.b64encode(key).decode().rstrip("=")
        chronon("endpoint", "set", self.origin, "origin", "--secret", secret, "--server", self.node.grpc)
        self.api.patch(f"{topic}/events/w", {"in": "0s"})
        [post] = until(lambda: self.posts)
        signed = f"{post.headers['webhook-id']}.{post.headers['webhook-timestamp']}.b".encode()
        signature = "v1," + base64.b64encode(hmac.digest(key, signed, "sha256")).decode()
        self.assertEqual((post.path, post.headers["webhook-signature"]), ("/own", signature))

    def test_only_a_new_endpoint_needs_a_target(self) -> None:
        self.assertIn("needs a target", self.api.put(self.endpoint, {"rate": 5}, 400)["detail"])
        self.create()
        self.assertEqual(self.api.put(self.endpoint, {"rate": 5})["target"], f"{self.url}/in")

    def test_a_new_endpoint_cannot_take_over_a_group_with_another_order(self) -> None:
        self.create()
        self.assertLess(self.api.send("DELETE", self.endpoint).status, 300)
        ordered = {"target": f"{self.url}/in", "ordered": True}
        self.assertIn("another ordering mode", self.api.put(self.endpoint, ordered, 400)["detail"])
        self.assertEqual(self.api.send("GET", self.endpoint).status, 404)
        self.create()

    def test_a_refused_endpoint_leaves_no_group(self) -> None:
        self.assertLess(self.api.send("PUT", self.topic, {"partitions": 1}).status, 300)
        for options in ({"ordered": True}, {"filter": {"kind": "paid"}}):
            invalid = {"target": f"{self.url}/in", "concurrency": 5000, **options}
            self.assertIn("concurrency", self.api.put(self.endpoint, invalid, 400)["detail"])
            self.assertEqual(self.api.get(f"{self.topic}/groups")["groups"], [])

    def test_events_with_one_id_have_different_keys_also_after_a_restore(self) -> None:
        def post_to_both_endpoints() -> None:
            count = len(self.posts)
            self.publish("same", payload="good")
            self.await_posts("good", count + 2)

        backup = f"{self.enterContext(tempfile.TemporaryDirectory())}/backup"
        original = Node(self.addCleanup)
        self.api = original.api
        self.create()
        self.api.put(f"{self.endpoint}2", {"target": f"{self.url}/in"})
        chronon("cluster", "backup", backup, "--server", original.grpc)
        post_to_both_endpoints()
        self.api.delete(self.deletion)
        for node in original, Node(self.addCleanup):
            chronon("cluster", "restore", backup, "--server", node.grpc)
            self.api = node.api
            post_to_both_endpoints()
        self.assertEqual(len({post.headers["webhook-id"] for post in self.posts}), 6)

    def test_a_webhook_has_its_own_trace_context_or_that_of_its_request(self) -> None:
        other = TRACEPARENT.replace("4bf9", "1111")
        context = {"traceparent": TRACEPARENT, "tracestate": "a=1"}
        cases = [
            ({}, context, (TRACEPARENT, "a=1")),
            ({"TraceParent": other}, context, (other, None)),
            (context, {}, (TRACEPARENT, "a=1")),
            ({}, context | {"traceparent": "malformed"}, (None, None)),
        ]
        for own_headers, request_headers, expected in cases:
            webhook = {"url": self.url, "headers": own_headers}
            self.api.call("POST", "/v1/webhooks", webhook, 201, request_headers)
            headers = until(lambda: self.posts).pop().headers
            self.assertEqual((headers["traceparent"], headers["tracestate"]), expected)
        for headers in {"traceparent": "x"}, {"tracestate": "a=1"}, context | {"tracestate": "a" * 513}:
            self.api.post("/v1/webhooks", {"url": self.url, "headers": headers}, 400)
