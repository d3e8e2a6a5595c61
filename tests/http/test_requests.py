"""Malformed, oversized and foreign requests, and the life of the port."""

import contextlib
import json
import unittest

from nodes import Node, SharedNodeTest, chronon, raw_connection, until


class Errors(SharedNodeTest):
    def test_curl_and_fetch_need_no_content_type(self):
        for kind, status in [
            ("application/x-www-form-urlencoded", 201),
            ("text/plain;charset=UTF-8", 201),
            ("Application/JSON; charset=utf-8", 201),
            ("multipart/form-data", 415),
        ]:
            self.api.post(f"{self.topic}/events", {"payload": "a&b=c"}, status, {"Content-Type": kind})
        self.api.post(f"{self.topic}/events", {}, 415, {"Content-Encoding": "gzip"})

    def test_a_bad_field_or_parameter_is_named(self):
        for body, field in [
            ({"dealy": "1s"}, "dealy"),
            ({"in": 30}, "in"),
            ({"in": "5M"}, "in"),
            ({"at": "1800000000"}, "at"),
            ({"at": "2027-03-28 02:30", "zone": "Europe/Berlin"}, "at"),
            ({"in": "1s", "cron": "* * * * *"}, "in"),
            ({"in": "1s", "zone": "Mars/Olympus"}, "zone"),
            ({"zone": "UTC"}, "zone"),
            ({"every": "1mo"}, "every"),
            ({"count": 3}, "count"),
            ({"ttl": "0s"}, "ttl"),
            ({"id": ""}, "id"),
            ({"meta": {"a": 1}}, "meta.a"),
            ({"payload": "a", "payload_base64": "YQ=="}, "payload"),
            ({"payload_base64": "?"}, "payload_base64"),
        ]:
            problem = self.api.post(f"{self.topic}/events", body, 400)
            self.assertEqual((problem["field"], problem["retry"]), (field, "never"), problem)
        self.assertEqual(
            self.api.post(f"{self.topic}/batch", {"events": [{}, {"x": 1}]}, 400)["field"], "events[1].x"
        )
        self.assertEqual(self.api.post(f"{self.topic}/events?in=1h", {}, 400)["field"], "in")
        self.assertEqual(self.api.post(f"{self.topic}/pause", {"x": 1}, 400)["field"], "x")
        for query, field in [("limit=1001", "limit"), ("state=open", "group"), ("state=x", "state")]:
            self.assertEqual(self.api.get(f"{self.topic}/events?{query}", 400)["field"], field)
        self.assertEqual(self.api.post(f"{self.topic}/groups/g/claim", {"wait": "61s"}, 400)["field"], "wait")
        self.api.get(self.topic, 404)

    def test_every_error_is_a_problem_document(self):
        for body in [b"{", b"hello", b"[]", b'{"payload": "\xff"}']:
            self.assertEqual(self.api.post(f"{self.topic}/events", body, 400)["code"], "malformed_json")
        for path in ["/nothing", "/v1", f"{self.topic}/events/a/b"]:
            self.assertEqual(self.api.get(path, 404)["code"], "no_route")
        response = self.api.send("OPTIONS", f"{self.topic}/events")
        self.assertEqual((response.status, response.headers["allow"]), (405, "POST, GET"))

    def test_size_nesting_and_batches_are_limited(self):
        with raw_connection(
            self.node, f"POST {self.topic}/events HTTP/1.1\r\nContent-Length: {17 << 20}"
        ) as raw:
            self.assertIn(b" 413 ", raw.recv(100))
        self.api.post(f"{self.topic}/pause", iter([b" " * (1 << 19)] * 3), 413)
        self.api.post(f"{self.topic}/events", b'{"payload": %s%s}' % (b"[" * 64, b"]" * 64), 413)
        self.api.post(f"{self.topic}/batch", {"events": [{}] * 10_001}, 413)
        self.api.post(f"{self.topic}/events", {"payload": "x" * (4 << 20)}, 413)
        self.publish("large", payload="x" * 4_000_000)
        self.assertEqual(len(self.api.get(f"{self.topic}/events/large")["payload"]), 4_000_000)

    def test_other_sites_and_host_names_are_refused(self):
        own = f"127.0.0.1:{self.node.port}"
        for headers, code in [
            ({"Origin": "http://other.test"}, "cross_site"),
            ({"Origin": "http://127.0.0.1:1"}, "cross_site"),
            ({"Origin": "null"}, "cross_site"),
            ({"Sec-Fetch-Site": "cross-site"}, "cross_site"),
            ({"Host": "other.test", "Origin": "http://other.test"}, "host_not_allowed"),
        ]:
            self.assertEqual(self.api.post(f"{self.topic}/events", {}, 403, headers)["code"], code)
        self.api.get(self.topic, 404)
        self.api.post(
            f"{self.topic}/events", {}, 201, {"Origin": f"http://{own}", "Sec-Fetch-Site": "same-origin"}
        )
        self.assertEqual(self.api.exchange("POST", "/health", b"x", {"Host": "other.test"}).body, b"OK")


class Port(unittest.TestCase):
    def test_the_api_is_off_unless_access_control_is_on(self):
        node = Node(self.addCleanup, dev=False)
        problem = node.api.post("/v1/auth/enable", None, 404)
        self.assertEqual(problem["code"], "api_disabled")
        self.assertIn("--http-api", problem["detail"])
        admin = node.api.using(chronon("auth", "enable", "--server", node.grpc).split()[-1])
        me = admin.call("GET", "/v1/me", headers={"Host": "any.test"})
        self.assertEqual((me["auth_enabled"], me["dev"], me["identity"]["admin"]), (True, False, True))
        admin.post("/v1/dev/clock", {"advance": "1s"}, 400)
        admin.post("/v1/topics/unknown/events", {}, 404)
        admin.post("/v1/auth/disable", None, 204)
        self.assertEqual(admin.get("/v1/me", 404)["code"], "api_disabled")

    def test_a_signal_sends_long_polls_and_streams_elsewhere(self):
        node = Node(self.addCleanup, "--http-api", "--http-hosts", "chronon.test", dev=False)
        node.api.call("PUT", "/v1/topics/t", headers={"Host": "chronon.test:80"})
        body = json.dumps({"wait": "60s", "options": {"lease": "5s"}})
        head = f"POST /v1/topics/t/groups/g/claim HTTP/1.1\r\nContent-Length: {len(body)}"
        with raw_connection(node, head) as poll, node.api.stream("/v1/topics/t/tail") as events:
            poll.sendall(body.encode())
            until(lambda: node.api.get("/v1/topics/t")["groups"])
            node.process.terminate()
            [(name, _, problem)] = events
            self.assertEqual((name, problem["retry"]), ("problem", "elsewhere"))
            self.assertIn(b" 503 ", poll.recv(100))
        self.assertEqual(node.process.wait(20), 0)

    def test_unfinished_bodies_are_bounded_and_small_requests_still_work(self):
        node = Node(self.addCleanup, "--buffer-memory", "128MiB")
        large = b"{%s}" % (b" " * (8 << 20))
        with contextlib.ExitStack() as stack:
            for _ in range(4):
                head = f"POST /v1/topics/t/events HTTP/1.1\r\nContent-Length: {16 << 20}"
                stack.enter_context(raw_connection(node, head)).sendall(b" " * ((16 << 20) - 1))
            self.assertEqual(node.api.post("/v1/topics/t/events", large, 503)["code"], "overloaded")
            node.api.post("/v1/topics/t/events", {}, 201)
        until(lambda: node.api.send("POST", "/v1/topics/t/events", b"{%s}" % (b" " * 100_000)).status == 201)
