"""Answers `GET /health` for one worker."""

import json
import socket
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from .._core.cluster import log
from .worker import Worker

REQUEST_SECONDS_MAX = 5


def serve_health(worker: Worker, host: str, port: int) -> None:
    """Serves until the process ends. Raises `OSError` if the address cannot be used."""

    class Handler(BaseHTTPRequestHandler):
        timeout = REQUEST_SECONDS_MAX

        def do_GET(self) -> None:
            if self.path.partition("?")[0] != "/health":
                self.send_error(404)
                return
            status = worker.status
            body = json.dumps({"status": status, "running": worker.running_count}).encode()
            self.send_response(200 if status == "ok" else 503)
            self.send_header("content-type", "application/json")
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Probes are too frequent to log."""

    class Server(ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        allow_reuse_address = True
        daemon_threads = True

    server = Server((host, port), Handler)
    threading.Thread(target=server.serve_forever, name="chronon-health", daemon=True).start()
    log.info("serving /health on %s, port %d", host, server.server_address[1])
