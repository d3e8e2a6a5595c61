"""A user's test, which runs in the fresh virtual environment."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

from chronon.testing import DevNode


def test_a_webhook_arrives_after_two_weeks(chronon_node: DevNode) -> None:
    bodies: list[bytes] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Receiver) as server:
        receiver = Thread(target=server.handle_request, daemon=True)
        receiver.start()
        chronon_node.client.webhook(f"http://127.0.0.1:{server.server_port}/", {"order": 7}, delay="14d")
        chronon_node.advance("13d")
        assert bodies == []
        chronon_node.advance("1d")
        receiver.join(60)
        assert bodies == [b'{"order":7}']
