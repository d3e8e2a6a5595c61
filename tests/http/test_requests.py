"""Malformed, oversized and foreign requests, and the life of the port."""

import contextlib
import json
import unittest

from nodes import Node, SharedNodeTest, chronon, raw_connection, until
from waiting import slowdown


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

    def test_a_field_that_the_broker_refuses_is_named(self):
        group, hourly = f"{self.topic}/groups/g", {"every": "1h"}
        endpoint, schedule = f"{self.topic}/endpoints/e", f"{self.topic}/schedules/s"
        target = {"target": "topic:other"}
        secret = "whsec_" + "A" * 32
        for path, body, field in [
            (self.topic, {"max_dedup_ids": 0}, "max_dedup_ids"),
            (self.topic, {"partitions": 100_000}, "partitions"),
            (group, {"lease": "1ms"}, "lease"),
            (group, {"filter": {"a": "b" * 5000}}, "filter"),
            (endpoint, {}, "target"),
            (endpoint + "e" * 64, target, "name"),
            (endpoint, target | {"headers": {"Host": "a"}}, "headers"),
            (endpoint, target | {"secrets": ["a"]}, "secrets"),
            (endpoint, target | {"secrets": [secret] * 5}, "secrets"),
            (endpoint, target | {"concurrency": 100_000}, "concurrency"),
            (endpoint, target | {"timeout": "1ms"}, "timeout"),
            (endpoint, target | {"rate": 2**31}, "rate"),
            (endpoint, target | {"breaker_failures": 2**31}, "breaker_failures"),
            (schedule, {"cron": "0 0 30 2 *"}, "cron"),
            (schedule, {"every": "1ms"}, "every"),
            (schedule, hourly | {"jitter": "2h"}, "jitter"),
            (schedule, hourly | {"grace": "1m"}, "grace"),
            (schedule, hourly | {"payload": "a" * 200_000}, "payload"),
        ]:
            with self.subTest(field):
                problem = self.api.put(path, body, 400)
                self.assertEqual((problem.get("field"), problem["retry"]), (field, "never"), problem)
        self.assertEqual(self.api.get(f"{self.topic}/events?page=x", 400)["field"], "page")

    def test_every_error_is_a_problem_document(self):
        for body in [b"{", b"hello", b"[]", b'{"payload": "\xff"}']:
            self.assertEqual(self.api.post(f"{self.topic}/events", body, 400)["code"], "malformed_json")
        for path in ["/nothing", "/v1", f"{self.topic}/events/a/", f"{self.topic}/groups/a/b"]:
            self.assertEqual(self.api.get(path, 404)["code"], "no_route")
        response = self.api.send("OPTIONS", f"{self.topic}/events")
        self.assertEqual((response.status, response.headers["allow"]), (405, "POST, GET, HEAD"))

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


class Conventions(SharedNodeTest):
    def test_an_idempotency_key_makes_a_repeat_a_duplicate(self) -> None:
        events = f"{self.topic}/events"
        webhook = {"url": f"http://127.0.0.1:{self.node.port}/health", "in": "1h"}
        for key in ["plain", "x" * 255, "x" * 254, "\xe4"]:
            for path, body in [(events, {}), ("/v1/webhooks", webhook)]:
                first = self.api.post(path, body, 201, {"Idempotency-Key": key})
                second = self.api.post(path, body, 200, {"Idempotency-Key": f'"{key}"'})
                self.assertEqual(second["id"], first["id"])
        self.assertEqual(self.api.post(events, {"id": "own"}, 201, {"Idempotency-Key": "plain"})["id"], "own")
        for key, path, event in [
            ("b", f"{self.topic}/batch", {}),
            ("t", "/v1/transactions", {"topic": self.name}),
        ]:
            for status in ["accepted", "duplicate"]:
                answer = self.api.post(path, {"events": [event] * 2}, 200, {"Idempotency-Key": key})
                results = [(result["id"], result["status"]) for result in answer["results"]]
                self.assertEqual(results, [(f"{key}:0", status), (f"{key}:1", status)])

    def test_a_numeric_id_keeps_its_digits(self) -> None:
        for number in ["7", "-7", "1.10", "18446744073709551617"]:
            self.api.post(f"{self.topic}/events", f'{{"id": {number} , "key": {number}}}'.encode(), 201)
            self.assertEqual(self.api.get(f"{self.topic}/events/{number}")["key"], number)
        self.api.post(f"{self.topic}/events", {"id": None}, 201)
        for wrong in [True, [1], {"a": 1}]:
            self.assertEqual(self.api.post(f"{self.topic}/events", {"id": wrong}, 400)["field"], "id")

    def test_a_publish_that_may_have_lost_its_time_is_refused(self) -> None:
        for body in [None, b"", b"\xef\xbb\xbf\r\n"]:
            self.assertIn("no body", self.api.post(f"{self.topic}/events", body, 400)["detail"])
        for timing, cause in [
            ({"at": None}, "is null"),
            ({"in": None}, "is null"),
            ({"at": "0001-01-01T00:00:00Z"}, "empty date"),
            ({"at": "2099-01-05 09:00"}, "no time zone"),
            ({"at": "2099-07-05 09:00", "zone": "EST"}, "America/New_York"),
            ({"cron": "0 9 * * *", "zone": "mst"}, "America/Denver"),
        ]:
            self.assertIn(cause, self.api.post(f"{self.topic}/events", timing, 400)["detail"])
        self.api.post(f"{self.topic}/events", {"at": None, "in": "1h"}, 201)
        self.api.post(f"{self.topic}/events", {}, 201)

    def test_the_times_of_a_schedule_are_in_the_zone_of_its_rule(self) -> None:
        schedule = f"{self.topic}/schedules/noon"
        stored = self.api.put(schedule, {"cron": "CRON_TZ=Asia/Tokyo 0 12 * * *", "start": "2099-01-01"})
        self.assertEqual(stored["start"], "2098-12-31T15:00:00.000Z")
        self.api.post(f"{schedule}/backfill", {"from": "2020-01-01 11:00", "to": "2020-01-01 13:00"})
        self.api.get(f"{self.topic}/events/noon@2020-01-01T03:00:00Z")

    def test_trace_headers_become_meta_unless_that_would_do_harm(self) -> None:
        trace = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-00", "tracestate": "a=1"}
        self.api.post(f"{self.topic}/batch", {"events": [{"id": "batch"}]}, 200, trace)
        self.api.put(f"{self.topic}/events/put", {"in": "1h"}, 201, trace)
        self.api.post("/v1/transactions", {"events": [{"topic": self.name, "id": "atomic"}]}, 200, trace)
        for id in ["batch", "put", "atomic"]:
            self.assertEqual(self.api.get(f"{self.topic}/events/{id}")["meta"], trace)
        full = {"k": "x" * 65_535}
        for meta, headers, expected in [
            ({}, trace | {"tracestate": "a=1,b=" + "x" * 600}, trace),
            ({}, trace | {"traceparent": "nonsense"}, {}),
            ({"traceparent": "own"}, trace, {"traceparent": "own"}),
            (full, trace, full),
        ]:
            id = self.api.post(f"{self.topic}/events", {"meta": meta}, 201, headers)["id"]
            self.assertEqual(self.api.get(f"{self.topic}/events/{id}")["meta"], expected)

    def test_head_is_get_without_the_body(self) -> None:
        self.publish("a")
        for path in ["/openapi.json", self.topic, f"{self.topic}/tail"]:
            with raw_connection(self.node, f"HEAD {path} HTTP/1.1") as raw:
                self.assertRegex(raw.recv(4096), rb"\AHTTP/1.1 200 OK\r\n(.+\r\n)+\r\n\Z")
        self.assertEqual(self.api.exchange("HEAD", f"{self.topic}/pause").status, 405)

    def test_the_document_fits_proxies_and_generated_clients(self) -> None:
        self.assertEqual(self.api.document["servers"], [{"url": "."}])
        content = self.api.documented("GET", f"{self.topic}/replay", 200)["content"]
        self.assertEqual(content["text/event-stream"]["schema"], {"type": "string"})

    def test_an_event_is_found_after_a_proxy_has_decoded_its_slashes(self) -> None:
        self.publish("a/b/c", in_="1h")
        self.api.delete(f"{self.topic}/events/a", 404)
        self.assertEqual(self.api.exchange("HEAD", f"{self.topic}/events/a/b/c/watch").status, 200)
        self.assertEqual(self.api.exchange("DELETE", f"{self.topic}/events/a/b/c").status, 200)
        self.assertEqual(self.api.exchange("GET", f"{self.topic}/events/a/b/c").json["state"], "cancelled")

    def test_a_forwarded_host_counts_only_if_no_stranger_can_own_it(self) -> None:
        for origin, host, status in [
            ("localhost:81", "localhost:81, inner", 201),
            ("localhost:82", "localhost:81", 403),
            ("other.test", "other.test", 403),
        ]:
            headers = {"Origin": f"http://{origin}", "X-Forwarded-Host": host}
            self.api.post(f"{self.topic}/events", {}, status, headers)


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
        self.assertEqual(node.process.wait(20 * slowdown()), 0)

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
