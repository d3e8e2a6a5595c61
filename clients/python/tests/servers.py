"""Loopback servers for tests: a webhook receiver, a proxy with faults, and a cluster."""

import http.client
import json
import os
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

WAIT_SECONDS_MAX = 90


def wait_for(condition):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.05)
    return result


def free_addresses(count):
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{each.getsockname()[1]}" for each in sockets]


@contextmanager
def refusing_url():
    """A port that is reserved, and on which nothing listens."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


def problem(status, code, retry, **more):
    return {"status": status, "code": code, "retry": retry, "detail": code, **more}


class Receiver:
    """Records requests, and answers 204."""

    def __init__(self):
        self.requests = []
        outer = self

        class Handler(BaseHTTPRequestHandler):
            def serve(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                request = SimpleNamespace(
                    method=self.command, path=self.path, headers=self.headers, body=body, at=time.monotonic()
                )
                request.output = self.wfile
                outer.requests.append(request)
                if answer := outer.answer(request):
                    status, headers, content = answer
                    self.send_response(status)
                    for name, value in {**headers, "content-length": len(content)}.items():
                        self.send_header(name, value)
                    self.end_headers()
                    self.wfile.write(content)

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = serve

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 128

        self.server = Server(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"

    def answer(self, request):
        return 204, {}, b""

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()


class Proxy(Receiver):
    """Forwards to a node. Each of `faults` answers one request instead."""

    def __init__(self, target):
        super().__init__()
        self.target, self.faults = target, []

    def answer(self, request):
        return (self.faults.pop(0) if self.faults else self.forward)(request)

    def forward(self, request):
        if request.path.endswith("/subscribe"):
            return self._forward_stream(request)
        status, content = _send(self.target, request.method, request.path, request.body)
        return status, {}, content

    def _forward_stream(self, request):
        host = self.target.removeprefix("http://")
        with closing(http.client.HTTPConnection(host, timeout=WAIT_SECONDS_MAX)) as connection:
            connection.request(request.method, request.path, request.body)
            with connection.getresponse() as response, suppress(OSError):
                request.output.write(
                    b"HTTP/1.0 %d X\r\ncontent-type: text/event-stream\r\n\r\n" % response.status
                )
                while chunk := response.read1():
                    request.output.write(chunk)

    def lose_answer(self):
        def fault(request):
            self.forward(request)

        self.faults.append(fault)

    def reply(self, status, body, headers=None):
        self.faults.append(lambda _: (status, headers or {}, json.dumps(body).encode()))


@contextmanager
def serve(*args, log):
    with open(log, "wb") as file:
        command = [os.environ["CHRONON_BINARY"], "serve", *map(str, args)]
        with subprocess.Popen(command, stdout=file, stderr=file) as process:
            try:
                yield process
            finally:
                process.kill()


@contextmanager
def cluster(directory):
    """Yields three running nodes by id."""
    addresses = iter(free_addresses(12))
    peers = {id: next(addresses) for id in "123"}
    nodes = {}
    with ExitStack() as stack:
        for id, listen in peers.items():
            identity = ["--data-dir", directory / id, "--cluster", "test", "--node", id]
            format = [os.environ["CHRONON_BINARY"], "format", *identity, "--voters", "1,2,3"]
            subprocess.run(format, check=True, stdout=subprocess.DEVNULL)
            address = next(addresses)
            args = [*identity, "--http-api", "--http", address, "--peers-listen", listen]
            args += ["--grpc", next(addresses), "--requests", next(addresses)]
            args += ["--peers", ",".join(f"{peer}={address}" for peer, address in peers.items())]
            process = stack.enter_context(serve(*args, log=directory / f"{id}.log"))
            nodes[id] = SimpleNamespace(url=f"http://{address}", process=process)
        wait_for(lambda: all(_is_ready(node) for node in nodes.values()))
        yield nodes


def events_primary(url):
    """Returns the node that leads the most groups of events, or None during an election."""
    groups = json.loads(_send(url, "GET", "/v1/cluster")[1]).get("groups", [])
    primaries = [group["primary"] for group in groups if group["kind"] == "events"]
    return max(primaries, key=primaries.count, default=None)


def _is_ready(node):
    assert node.process.poll() is None, "a node has exited"
    try:
        return _send(node.url, "GET", "/readyz")[0] == 200
    except ConnectionRefusedError:
        return False


def _send(url, method, path, body=None):
    host = url.removeprefix("http://")
    with closing(http.client.HTTPConnection(host, timeout=WAIT_SECONDS_MAX)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read()
