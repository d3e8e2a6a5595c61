"""Keys for JWTs that come from the URL of a mock issuer."""

import contextlib
import http.server
import json
import time
import unittest

import ed25519
from nodes import Node, Server, chronon, until

OLD = ed25519.SECRET
NEW = OLD + 8


def jwt(secret: int) -> str:
    return ed25519.jwt(secret, iss="i", aud="a", sub="ada", exp=time.time() + 3600)


def key_set(secret: int) -> tuple[int, str]:
    return 200, "\ufeff" + json.dumps(ed25519.key_set(secret))


class KeyRotation(unittest.TestCase):
    def setUp(self) -> None:
        test = self
        self.fetches = 0
        self.answer = key_set(OLD)

        class Issuer(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, body = test.answer
                test.fetches += 1
                # The node hangs up on an answer that it refuses.
                with contextlib.suppress(ConnectionError):
                    self.send_response(status)
                    self.send_header("location", "/keys")
                    self.end_headers()
                    self.wfile.write(body.encode())

            def log_message(self, *_: object) -> None:
                pass

        self.url = Server(self.addCleanup, Issuer).url + "/keys"
        self.node = Node(self.addCleanup, "--http-api", f"--webhooks={self.url}", dev=False)
        self.admin = self.node.api.using(self.node.api.post("/v1/auth/enable", None, 201)["token"])
        self.admin.put("/v1/identities/ada", {"accepts_jwt": True}, 204)
        self.old = self.admin.using(jwt(OLD))
        self.auth(f"jwt --issuer i --audience a --keys-url {self.url}")
        # The node's periodic fetches begin at once.
        until(lambda: self.fetches == 2)

    def auth(self, command: str) -> str:
        return chronon("auth", *command.split(), "--server", self.node.grpc, "--token", self.admin.token)

    def test_keys_follow_a_rotation_and_outlast_an_outage_and_a_restart(self) -> None:
        self.assertIn(self.url, self.auth("status"))
        self.assertIsNone(self.old.get("/v1/me")["jwt_keys_url"])
        self.answer = key_set(NEW)
        new = self.admin.using(jwt(NEW))
        started = time.monotonic()
        new.get("/v1/me")
        for _ in range(10):
            self.old.get("/v1/me", 401)
        self.assertLessEqual(self.fetches, 3 + (time.monotonic() - started) / 5)

        self.answer = (503, "")
        self.node.kill()
        self.node.start()
        self.node.wait_ready()
        until(lambda: "cannot refresh the keys" in self.node.log.read_text())
        new.get("/v1/me")
        self.answer = key_set(OLD)
        self.old.get("/v1/me")

        self.auth("jwt --off")
        self.old.get("/v1/me", 401)
        self.assertIsNone(self.admin.get("/v1/me")["jwt_keys_url"])

    def test_a_bad_source_is_refused_and_changes_nothing(self) -> None:
        request = {"issuer": "other", "audience": "a", "jwks_url": self.url}
        self.old.put("/v1/auth/jwt", request, 403)
        for change, cause in [
            ({"jwks_url": self.url.replace("keys", "unlisted")}, "must be https"),
            ({"jwks_url": self.url.replace("//", "//user:secret@")}, "without a user"),
            ({"jwks": ed25519.key_set()}, "either"),
        ]:
            self.assertIn(cause, self.admin.put("/v1/auth/jwt", request | change, 400)["detail"])
        self.assertEqual(self.fetches, 2)
        for status, body, cause in [
            (302, "", "redirects"),
            (200, "<html>", "not JSON"),
            (200, " " * 70_000, "more than 65536 bytes"),
            (200, '{"keys": []}', "1 to 1024 keys"),
        ]:
            self.answer = (status, body)
            self.assertIn(cause, self.admin.put("/v1/auth/jwt", request, 400)["detail"])
        # This makes the node fetch the empty set by itself.
        self.admin.using(jwt(NEW)).get("/v1/me", 401)
        self.old.get("/v1/me")
