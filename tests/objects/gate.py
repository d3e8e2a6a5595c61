"""A proxy for the S3 server that refuses some methods, as a quota or a lost right does."""

import http.client
import threading
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ports import HOST

DENIAL = b"<Error><Code>AccessDenied</Code></Error>"


class Gate(ThreadingHTTPServer):
    def __init__(self, store, clean_up):
        super().__init__((HOST, 0), Handler)
        self.store_port = store.ports["s3.port"]
        self.closed_methods = set()
        self.refusal_count = 0
        self.environment = store.environment | {"AWS_ENDPOINT_URL": f"http://{HOST}:{self.server_port}"}
        threading.Thread(target=self.serve_forever, daemon=True).start()
        clean_up(self.server_close)
        clean_up(self.shutdown)


class Handler(BaseHTTPRequestHandler):
    def relay(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        if self.command in self.server.closed_methods:
            self.server.refusal_count += 1
            self.answer(403, [("Content-Length", str(len(DENIAL)))], DENIAL)
            return
        with closing(http.client.HTTPConnection(HOST, self.server.store_port, timeout=60)) as connection:
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            headers = [pair for pair in response.getheaders() if pair[0].lower() != "transfer-encoding"]
            self.answer(response.status, headers, response.read())

    do_GET = do_PUT = do_POST = do_DELETE = relay

    def answer(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        # The test may have killed the node meanwhile.
        with suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body)
