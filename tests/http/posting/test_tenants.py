"""The webhooks of tenants: ids, rights, secrets, methods and hosts that the nodes do not list."""

import base64
import hashlib
import hmac
import http.server
import queue
import threading
import unittest

from nodes import Node, Receiver, Server, SharedNodeTest, until

KEY = b"k" * 24
SECRET = "whsec_" + base64.b64encode(KEY).decode()


def is_signed(headers, body, key=KEY):
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    expected = "v1," + base64.b64encode(hmac.digest(key, signed, hashlib.sha256)).decode()
    return expected in headers.get("webhook-signature", "").split()


def serve(clean_up, respond):
    """Starts a receiver of any method, which calls `respond` with the request before it answers 200."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self):
            self.rfile.read(int(self.headers.get("content-length", 0)))
            respond(self)
            self.send_response(200)
            self.send_header("content-length", "0")
            self.end_headers()

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = answer

        def log_message(self, *_):
            pass

    return Server(clean_up, Handler).url


class Tenants(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.receiver = Receiver(self.addCleanup)

    def send(self, status=201, **fields):
        return self.api.post(
            "/v1/webhooks", {"url": self.receiver.url, "tenant": self.name, **fields}, status
        )

    def test_an_id_stays_known_for_every_host_after_a_split(self):
        self.send(id="first")
        self.api.post(f"/v1/topics/webhook.tenant.{self.name}/split", {})
        urls = [Receiver(self.addCleanup).url for _ in range(12)]
        for id, url in enumerate(urls):
            self.send(id=str(id), url=url)
            for other in urls:
                self.assertEqual(self.send(200, id=str(id), url=other)["status"], "duplicate")

    def test_an_id_belongs_to_the_tenant_whatever_the_host(self):
        other = Receiver(self.addCleanup)
        self.assertEqual(self.send(id="a")["topic"], f"webhook.tenant.{self.name}")
        self.assertEqual(self.send(200, id="a", url=other.url)["status"], "duplicate")
        self.send(id="a", url=f"{other.url}/second", tenant=f"{self.name}.2")
        self.assertEqual((self.receiver.next()[0], other.next()[0]), ("/", "/second"))

    def test_the_first_post_is_signed_and_no_answer_shows_the_secret(self):
        receipt = self.send(body="hello", secret=SECRET, **{"in": "1h"})
        event = f"/v1/topics/{receipt['topic']}/events/{receipt['id']}"
        self.assertNotIn(SECRET[6:], str(self.api.get(event)))
        self.api.patch(event, {"in": "0s"})
        _, headers, body = self.receiver.next()
        self.assertTrue(is_signed(headers, body))

    def test_the_secret_of_a_tenant_can_be_set_before_its_first_webhook(self):
        self.api.put(f"/v1/topics/webhook.tenant.{self.name}/endpoints/origin", {"secrets": [SECRET]})
        self.send(body="hello")
        _, headers, body = self.receiver.next()
        self.assertTrue(is_signed(headers, body))

    def test_a_webhook_takes_a_method(self):
        seen = queue.Queue()
        url = serve(self.addCleanup, lambda request: seen.put(request.command))
        for method in ("put", "PATCH", "DELETE", "GET", "POST"):
            self.send(url=url, method=method)
            self.assertEqual(seen.get(timeout=30), method.upper())

    def test_a_bad_option_is_named(self):
        for field, value in [
            ("method", "CONNECT"),
            ("secret", "hunter2"),
            ("tenant", "a/b"),
            ("tenant", "t" * 129),
            ("timeout", "1h"),
            ("max_wait", "1m"),
            ("overlap", "skip"),
        ]:
            refusal = self.send(400, **{field: value})
            self.assertIn(field, refusal["detail"])
            self.assertNotIn("hunter2", refusal["detail"])
        self.assertIn("a GET has no body", self.send(400, method="GET", body="x")["detail"])

    def test_a_host_that_hangs_holds_up_no_other_host_of_the_tenant(self):
        release = threading.Event()
        url = serve(self.addCleanup, lambda _: release.wait(60))
        self.addCleanup(release.set)
        for _ in range(200):
            self.send(url=url, timeout="1m")
        self.send(url=f"{self.receiver.url}/quick")
        self.assertEqual(self.receiver.next()[0], "/quick")
        self.api.post(f"/v1/topics/webhook.tenant.{self.name}/cancel", {"flow": url})

    def test_a_webhook_has_its_own_number_of_attempts(self):
        receipt = self.send(url=f"{self.receiver.url}/500", max_attempts=2, backoff="10ms")
        event = f"/v1/topics/{receipt['topic']}/events/{receipt['id']}"
        until(lambda: self.api.get(event)["state"] == "dead")
        self.assertEqual(self.receiver.requests.qsize(), 2)

    def test_an_endpoint_gets_only_what_its_filter_matches(self):
        endpoint = f"{self.topic}/endpoints/shop"
        self.api.put(endpoint, {"target": self.receiver.url, "filter": {"kind": "paid"}})
        self.publish("a", meta={"kind": "opened"})
        self.publish("b", meta={"kind": "paid"})
        self.assertEqual(self.receiver.next()[1]["chronon-message-id"], "b")
        self.api.put(endpoint, {"concurrency": 2})
        self.assertIn("filter", self.api.put(endpoint, {"filter": {"kind": "other"}}, 400)["detail"])
        self.assertEqual(self.api.get(f"{self.topic}/groups/endpoint:shop")["filter"], {"kind": "paid"})
        self.assertTrue(self.receiver.requests.empty())


class PublicHosts(unittest.TestCase):
    """The nodes list no host, and the receivers are on loopback."""

    ENDPOINT = "/v1/topics/webhook.tenant.shop/endpoints/origin"

    def start(self, *flags):
        self.receiver = Receiver(self.addCleanup)
        self.anonymous = Node(self.addCleanup, "--http-api", *flags, dev=False).api

    def protect(self):
        self.admin = self.anonymous.using(self.anonymous.post("/v1/auth/enable", None, 201)["token"])
        rights = [{"action": "manage", "topics": "webhook.tenant.shop"}]
        token = self.admin.post("/v1/tokens", {"identity": "shop", "rights": rights}, 201)["token"]
        self.shop = self.anonymous.using(token)

    def test_an_administrator_allows_and_forbids_public_hosts_at_run_time(self):
        self.start("--webhook-public-networks=127.0.0.0/8")
        public = {"target": "origin:public"}
        self.assertIn("access control", self.anonymous.put(self.ENDPOINT, public, 400)["detail"])
        self.protect()
        wanted = {"url": f"{self.receiver.url}/in", "tenant": "shop"}
        self.assertIn("webhooks", self.shop.post("/v1/webhooks", wanted, 400)["detail"])
        self.shop.put(self.ENDPOINT, public, 403)
        self.admin.put(self.ENDPOINT, public)
        self.shop.post("/v1/webhooks", wanted, 201)
        self.assertEqual(self.receiver.next()[0], "/in")
        self.shop.post("/v1/webhooks", wanted | {"tenant": "other"}, 403)

        later = self.shop.post("/v1/webhooks", wanted | {"in": "1h"}, 201)
        self.admin.put(self.ENDPOINT, {"target": "origin:listed"})
        self.shop.post("/v1/webhooks", wanted, 400)
        event = f"/v1/topics/{later['topic']}/events/{later['id']}"
        self.shop.patch(event, {"in": "2s"})
        self.assertIn("key `webhooks`", self.first_failure(event))
        self.assertTrue(self.receiver.requests.empty())

    def test_an_address_that_is_not_public_is_never_dialled(self):
        self.start()
        self.protect()
        self.admin.put(self.ENDPOINT, {"target": "origin:public"})
        port = self.receiver.url.rpartition(":")[2]
        for host in ("127.0.0.1", "localhost"):
            receipt = self.shop.post("/v1/webhooks", {"url": f"http://{host}:{port}/", "tenant": "shop"}, 201)
            reason = self.first_failure(f"/v1/topics/{receipt['topic']}/events/{receipt['id']}")
            self.assertIn("webhook_public_networks", reason)
        self.assertTrue(self.receiver.requests.empty())

    def first_failure(self, event):
        def reasons():
            return [
                each["reason"] for each in self.shop.get(event)["attempts"] if each["outcome"] == "failed"
            ]

        return until(reasons)[0]
