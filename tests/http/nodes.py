"""Nodes with a client of their HTTP API, and webhook receivers."""

import atexit
import contextlib
import functools
import http.server
import queue
import socket
import subprocess
import threading
import unittest

import launcher
from api_client import Client
from launcher import ENVIRONMENT
from ports import HOST, reserve_port
from waiting import slowdown, until

__all__ = ["ENVIRONMENT", "until"]

BINARY = "chronon"
WAIT_SECONDS_MAX = 60


def chronon(*arguments):
    done = subprocess.run([BINARY, *arguments], env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Node(launcher.Node):
    """A single node. It is stopped by the clean-up of its test, class or module."""

    def __init__(self, clean_up, *flags, dev=True, tls=None):
        super().__init__(BINARY, *flags, id=None if dev else 1)
        clean_up(self.close)
        if not dev:
            self.format("--voters=1")
        self.start()
        self.wait_ready(tls)
        self.port = self.ports["http"]
        self.grpc = self.address("grpc")
        self.api = Client(self.port, tls=tls)


class Server(http.server.ThreadingHTTPServer):
    """Serves until the clean-up. Its port stays reserved, because a shared node may go on posting to it."""

    request_queue_size = 128

    def __init__(self, clean_up, handler):
        super().__init__((HOST, reserve_port()), handler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        clean_up(self.server_close)
        clean_up(self.shutdown)
        self.url = f"http://{HOST}:{self.server_port}"


class Receiver:
    """Records POST requests. A path such as /500 gets that status, and an error page that quotes it."""

    def __init__(self, clean_up):
        requests = self.requests = queue.Queue()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                requests.put((self.path, self.headers, body))
                status = self.path.split("/")[1]
                page = f"Cannot POST {self.path}".encode() if status.isdigit() else b""
                self.send_response(int(status) if status.isdigit() else 200)
                self.send_header("content-length", str(len(page)))
                self.end_headers()
                self.wfile.write(page)

            def log_message(self, *_):
                pass

        self.url = Server(clean_up, Handler).url

    def next(self):
        return self.requests.get(timeout=20 * slowdown())


class SharedClient(Client):
    def open(self, method, path, body=None, headers=None):
        # What a later test restores from this node would lie in the future of any other node.
        assert path != "/v1/dev/clock", "a test that moves the clock needs a node of its own"
        return super().open(method, path, body, headers)


@functools.cache
def shared_node():
    """Returns a development node whose clock and access control no test changes."""
    node = Node(atexit.register)
    node.api = SharedClient(node.port)
    return node


class SharedNodeTest(unittest.TestCase):
    """Gives each test a topic of its own."""

    def setUp(self):
        self.node, self.name = shared_node(), self._testMethodName
        self.api, self.topic = self.node.api, f"/v1/topics/{self.name}"

    def publish(self, id, **fields):
        fields = {name.rstrip("_"): value for name, value in fields.items()}
        return self.api.post(f"{self.topic}/events", {"id": id, **fields}, 201)


@contextlib.contextmanager
def raw_connection(node, head):
    """Sends the head of a request, and yields the socket."""
    with socket.create_connection(("127.0.0.1", node.port), WAIT_SECONDS_MAX) as connection:
        connection.sendall(f"{head}\r\nHost: localhost\r\n\r\n".encode())
        yield connection
