"""Tenants cannot fill a port."""

import contextlib
import unittest

from nodes import Node, until

from operating import grpc_calls


class SmallNode(Node):
    """Has 32 connections for HTTP, and 96 for gRPC."""

    def start(self) -> None:
        super().start(["sh", "-c", 'ulimit -n 576 && exec "$@"', "sh"])


class Shares(unittest.TestCase):
    def test_tenants_leave_room_for_each_other_and_for_the_administrator(self) -> None:
        node = SmallNode(self.addCleanup, "--kafka=off")
        admin = node.api.using(node.api.post("/v1/auth/enable", None, 201)["token"])
        admin.post("/v1/topics/t/events", {"id": "e", "in": "1h"}, 201)
        tokens = {"admin": admin.token}
        for name, connections in [("a", 0), ("large", 1000)]:
            identity = {"rights": [{"action": "read", "topics": "t"}], "quota": {"connections": connections}}
            admin.put(f"/v1/identities/{name}", identity, 204)
            tokens[name] = admin.post("/v1/tokens", {"identity": name}, 201)["token"]
        streams = self.enterContext(contextlib.ExitStack())

        def over_http(name: str) -> int:
            request = admin.using(tokens[name]).open("GET", "/v1/topics/t/events/e/watch")
            return streams.enter_context(request).status

        def over_grpc(name: str) -> bool:
            call = grpc_calls.call(
                node, tokens[name], "ext.v1.LifecycleService/WatchEvent", {1: b"t", 2: b"e"}
            )
            return streams.enter_context(call) is not None

        self.assertEqual([over_http("a") for _ in range(9)], [200] * 8 + [429])
        self.assertEqual([over_http("large") for _ in range(30)], [200] * 16 + [503] * 14)
        admin.using(tokens["a"]).get("/v1/topics")
        self.assertEqual(over_http("admin"), 200)
        self.assertTrue(node.is_ready())

        self.assertEqual([over_grpc("a") for _ in range(25)], [True] * 24 + [False])
        self.assertEqual([over_grpc("large") for _ in range(80)], [True] * 48 + [False] * 32)
        self.assertTrue(over_grpc("admin"))

        streams.close()
        until(lambda: over_http("a") == 200)
        until(lambda: over_grpc("a"))
