"""Starts nodes and webhook receivers on free loopback ports."""

import atexit
import contextlib
import functools
import http.server
import os
import queue
import socket
import subprocess
import tempfile
import threading
import time
import unittest
from pathlib import Path

from api_client import Client

BINARY = "chronon"
WAIT_SECONDS_MAX = 20
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("CHRONON_")}


def until(probe):
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not (result := probe()):
        assert time.monotonic() < deadline, f"line {probe.__code__.co_firstlineno} never became true"
        time.sleep(0.02)
    return result


def chronon(*arguments):
    done = subprocess.run([BINARY, *arguments], env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Node:
    """A single node. It is stopped by the clean-up of its test, class or module."""

    def __init__(self, clean_up, *flags, dev=True, tls=None):
        folder = tempfile.TemporaryDirectory()
        clean_up(folder.cleanup)
        data, self.log = f"{folder.name}/data", Path(folder.name, "log")
        identity = ["--dev"]
        if not dev:
            identity = ["--cluster", "test", "--node", "1"]
            chronon("format", "--data-dir", data, *identity, "--voters", "1")
            identity += ["--peers-listen", "127.0.0.1:0"]
        ports = [word for flag in ("--http", "--grpc", "--requests") for word in (flag, "127.0.0.1:0")]
        with self.log.open("w") as log:
            command = [BINARY, "serve", "--data-dir", data, *identity, *ports, *flags]
            self.process = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        clean_up(self.kill)
        self.port, self.grpc = int(self.address("http").split(":")[1]), self.address("grpc")
        self.api = Client(self.port, tls=tls)
        until(lambda: self.api.exchange("GET", "/readyz").status == 200)

    def address(self, name):
        def logged():
            text = self.log.read_text()
            assert self.process.poll() is None, text
            words = [word for line in text.splitlines() if " serving " in line for word in line.split()]
            return next((word.split("=")[1] for word in words if word.startswith(f"{name}=")), None)

        return until(logged)

    def kill(self):
        self.process.kill()
        self.process.wait()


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

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        clean_up(server.server_close)
        clean_up(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"

    def next(self):
        return self.requests.get(timeout=WAIT_SECONDS_MAX)


@functools.cache
def shared_node():
    """Returns a development node whose clock and access control no test changes."""
    return Node(atexit.register)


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
