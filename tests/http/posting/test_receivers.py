"""The allow-list of targets, and receivers whose HTTP is untidy."""

import http.server
import unittest

from nodes import Node, Receiver, Server, SharedNodeTest, until


class Responses(SharedNodeTest):
    def serve(self, headers: bytes, answers_per_connection: int) -> str:
        """Starts a receiver that hangs up on a connection's further requests, and returns its URL."""
        dropped = self.dropped = []

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            answers_left = answers_per_connection

            def do_POST(self) -> None:
                if self.answers_left:
                    self.answers_left -= 1
                    self.wfile.write(b"HTTP/1.1 200 OK\r\n%sContent-Length: 0\r\n\r\n" % headers)
                else:
                    dropped.append(self.headers["chronon-attempt"])
                    self.close_connection = True

        return Server(self.addCleanup, Handler).url

    def first_outcome(self, url: str) -> str:
        receipt = self.api.post("/v1/webhooks", {"url": url}, 201)
        path = f"/v1/topics/{receipt['topic']}/events/{receipt['id']}"

        def outcomes() -> list[str]:
            all = [attempt["outcome"] for attempt in self.api.get(path)["attempts"]]
            return [outcome for outcome in all if outcome in ("succeeded", "failed")]

        return until(outcomes)[0]

    def test_an_empty_body_has_a_length(self) -> None:
        receiver = Receiver(self.addCleanup)
        for body in ["", "abc"]:
            self.api.post("/v1/webhooks", {"url": receiver.url, "body": body}, 201)
            self.assertEqual(receiver.next()[1].get_all("content-length"), [str(len(body))])

    def test_a_200_counts_whatever_its_headers_look_like(self) -> None:
        for headers in [b"A: b;\r\n c\r\n", b"A : b\r\n", b"no colon\r\n", b"A: b\r\n" * 999]:
            self.assertEqual(self.first_outcome(self.serve(headers, 1)), "succeeded", headers[:20])

    def test_only_a_reused_connection_that_closes_costs_no_attempt(self) -> None:
        url = self.serve(b"", 1)
        self.assertEqual([self.first_outcome(url) for _ in range(4)], ["succeeded"] * 4)
        self.assertTrue(self.dropped)
        url = self.serve(b"", 0)
        self.assertEqual(self.first_outcome(url), "failed")
        self.assertEqual(self.dropped.count("1"), 1)
        # Retries must not outlive the receiver.
        topic = "webhook.http.127.0.0.1." + url.rpartition(":")[2]
        self.assertLess(self.api.send("DELETE", f"/v1/topics/{topic}?confirm={topic}").status, 300)

    def test_an_endpoint_takes_the_urls_that_a_webhook_takes(self) -> None:
        receiver = Receiver(self.addCleanup)
        for number, (suffix, path) in enumerate([("", "/"), ("?a=b/c", "/?a=b/c"), ("/a%2Fb", "/a%2Fb")]):
            topic = f"{self.topic}{number}"
            self.api.put(topic)
            self.api.put(f"{topic}/endpoints/e", {"target": receiver.url + suffix})
            self.api.post(f"{topic}/events", {}, 201)
            self.api.post("/v1/webhooks", {"url": receiver.url + suffix}, 201)
            self.assertEqual([receiver.next()[0] for _ in range(2)], [path] * 2)
        target = receiver.url.replace("//", "//ada:sesame@")
        detail = self.api.put(f"{topic}/endpoints/e", {"target": target}, 400)["detail"]
        self.assertIn("Authorization", detail)
        self.assertNotIn("sesame", detail)


class AllowList(unittest.TestCase):
    def test_a_refusal_names_its_one_cause(self) -> None:
        listed = Receiver(self.addCleanup).url
        unlisted = Receiver(self.addCleanup).url
        node = Node(self.addCleanup, "--webhooks", f"{listed}/in/,http://*:*/")
        self.assertIn("the webhook host * matches no URL", node.log.read_text())
        for url, cause in [
            (unlisted, "only for a port"),
            (f"{listed}/out", "only other paths"),
            (f"{listed}/in/a%2Fb", "the whole host"),
            (f"{listed}/in/..%2Fout", "`..`"),
        ]:
            self.assertIn(cause, node.api.post("/v1/webhooks", {"url": url}, 400)["detail"])

    def test_a_star_lets_addresses_bypass_the_proxy(self) -> None:
        proxy = Receiver(self.addCleanup)
        receiver = Receiver(self.addCleanup)
        node = Node(self.addCleanup, "--webhook-proxy", proxy.url, "--webhook-no-proxy", "*")
        node.api.post("/v1/webhooks", {"url": f"{receiver.url}/in"}, 201)
        self.assertEqual(receiver.next()[0], "/in")
