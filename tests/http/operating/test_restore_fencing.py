"""A resumed restore fences the earlier attempt, whether that is still running or stuck."""

import contextlib
import socket
import socketserver
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import launcher
import nodes
from api_client import SECONDS_MAX, Client
from nodes import Node, chronon, until
from ports import HOST, reserve_port

from operating import grpc_calls, test_restore

RESTORE = "ext.v1.ClusterService/Restore"
PAYLOAD = b"the payload of a restored event"
IDS = [f"e{number}" for number in range(6)]


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a port. One that carries PAYLOAD is stuck from there on, until the release."""

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, clean_up: Callable[..., object], port: int) -> None:
        super().__init__((HOST, reserve_port()), socketserver.BaseRequestHandler)
        self.address = f"{HOST}:{self.server_address[1]}"
        self.upstream_port = port
        self.is_holding = threading.Event()
        self.is_released = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        clean_up(self.server_close)
        clean_up(self.shutdown)
        clean_up(self.is_released.set)

    def finish_request(self, client: socket.socket, _: object) -> None:
        with contextlib.suppress(OSError), socket.create_connection((HOST, self.upstream_port)) as upstream:
            answers = threading.Thread(target=self.copy, args=(upstream, client), daemon=True)
            answers.start()
            self.copy(client, upstream)
            answers.join()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while chunk := source.recv(1 << 16):
                if PAYLOAD in chunk:
                    self.is_holding.set()
                    self.is_released.wait()
                sink.sendall(chunk)
            sink.shutdown(socket.SHUT_WR)


def scheduled_ids(api: Client) -> list[str]:
    page = api.send("GET", "/v1/topics/t/events").json
    return [event["id"] for event in page.get("events", [])]


class RestoreFencing(unittest.TestCase):
    def setUp(self) -> None:
        source = Node(self.addCleanup)
        source.api.put("/v1/topics/t", {"partitions": 1})
        for id in IDS:
            event = grpc_calls.encode({1: id.encode(), 3: PAYLOAD, 4: b"t", 100: 3_600_000})
            # With `allow_duplicate`, deduplication cannot hide an event that is restored twice.
            self.assertTrue(test_restore.succeeds(source, "EventService/Publish", {1: event, 2: True}))
        self.file = test_restore.download(source.api)

    def test_a_running_attempt_is_refused_during_a_later_one_and_after_its_end(self) -> None:
        target = Node(self.addCleanup)
        messages = test_restore.messages_of(self.file)
        positions = [index for index, message in enumerate(messages) if PAYLOAD in message[201]]

        def start_attempt(event_count: int) -> grpc_calls.Stream:
            attempt = self.enterContext(grpc_calls.stream(target, "none", RESTORE))
            attempt.send(*messages[: positions[event_count]])
            until(lambda: IDS[event_count - 1] in scheduled_ids(target.api), "the attempt's events arrive")
            return attempt

        first = start_attempt(2)
        second = start_attempt(4)
        # The stream stays open, so only a refusal can end the call.
        first.send(*messages[positions[2] :])
        self.assertIsNone(first.answer())
        self.assertEqual(scheduled_ids(target.api), IDS[:4])

        self.assertEqual(target.api.post("/v1/restore", self.file)["events"], len(IDS))
        second.send(*messages[positions[4] :])
        self.assertIsNone(second.answer())
        self.assertEqual(scheduled_ids(target.api), IDS)

    def test_a_partition_refuses_the_batch_that_a_stuck_attempt_has_in_flight(self) -> None:
        [primary] = self.enterContext(launcher.cluster(nodes.BINARY, 1, "--http-api"))
        relay = Relay(self.addCleanup, primary.ports["requests"])
        learner = self.add_learner(primary, relay)
        api = Client(primary.ports["http"])

        with ThreadPoolExecutor() as pool:
            stuck = pool.submit(Client(learner.ports["http"]).send, "POST", "/v1/restore", self.file)
            try:
                until(lambda: relay.is_holding.is_set() or stuck.done(), "the batch is sent", SECONDS_MAX)
                assert relay.is_holding.is_set(), stuck.result()
                self.assertEqual(scheduled_ids(api), [])
                self.assertEqual(api.post("/v1/restore", self.file)["events"], len(IDS))
            finally:
                relay.is_released.set()
            refusal = stuck.result()
        self.assertEqual(scheduled_ids(api), IDS)
        # On a slow machine, the stuck attempt may have given up waiting.
        self.assertRegex(refusal.json["detail"], "has taken topic t over|did not answer in time")

    def add_learner(self, primary: launcher.Node, relay: Relay) -> launcher.Node:
        """Returns a node that never leads, and so sends all commands through the relay."""
        learner = self.enterContext(launcher.Node(nodes.BINARY, id=2))
        learner.format("--voters=1", "--join")
        peers = launcher.peers_flag([(1, primary), (2, learner)])
        learner.flags = ("--http-api", peers, f"--peers-requests=1={relay.address}")
        learner.start()
        address = learner.address("peers-listen")
        chronon(
            "cluster", "add", "2", "--learner", "--address", address, "--nodes", primary.address("requests")
        )
        learner.wait_ready()
        # The broker learns of its membership a moment after the node does.
        until(lambda: Client(learner.ports["http"]).send("GET", "/v1/topics").status == 200)
        return learner
