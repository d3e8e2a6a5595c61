"""Schedules webhooks, and judges the posts of those and of an endpoint."""

import base64
import hashlib
import hmac
import http.server
import itertools
import json
import queue
import socketserver
import threading
import time
from dataclasses import dataclass
from email.message import Message

from history import History, assert_not_early
from machines import BRIDGE_ADDRESS
from witness import draw_due, timestamp

ENDPOINT_PATH = "/endpoint"
WEBHOOK_PATH = "/webhook"
SIGNING_KEY = bytes(range(24))
SECRET = "whsec_" + base64.b64encode(SIGNING_KEY).decode()


@dataclass(frozen=True)
class Post:
    path: str
    headers: Message
    body: bytes
    arrival: float


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        length = int(self.headers.get("content-length", -1))
        body = self.rfile.read(length)
        # A node can be killed in the middle of a request.
        if len(body) != length:
            return
        self.server.posts.put(Post(self.path, self.headers, body, time.time()))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Receiver(socketserver.ThreadingTCPServer):
    """Accepts and queues posts from all machines, until its test ends."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, test):
        super().__init__((BRIDGE_ADDRESS, 0), Handler)
        self.posts = queue.SimpleQueue()
        self.url = f"http://{BRIDGE_ADDRESS}:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)


class WebhookScheduler:
    def __init__(self, api, receiver):
        self.api = api
        self.url = receiver.url + WEBHOOK_PATH
        self.numbers = itertools.count()
        self.history = History()

    def step(self):
        id = f"webhook-{next(self.numbers)}"
        due = draw_due()
        body = {"id": id, "due": due}
        webhook = {"url": self.url, "id": id, "at": timestamp(due), "body": body, "headers": {"X-Id": id}}
        self.history.begin(id, due)
        self.api.call("POST", "/webhooks", webhook)
        self.history.confirm(id)
        time.sleep(0.1)


class PostReader:
    """Judges the posts of one cluster.

    A post may come again, and receivers drop it by its delivery key. An event is therefore doubled if it has
    two keys, and lost if it has the key of another. Both hold across a restore.
    """

    def __init__(self, receiver, original=None):
        self.receiver = receiver
        self.arrivals = {ENDPOINT_PATH: {}, WEBHOOK_PATH: {}}
        self.keys = original.keys if original else {}
        self.owners = original.owners if original else {}

    def step(self):
        try:
            post = self.receiver.posts.get(timeout=0.2)
        except queue.Empty:
            return
        self.judge(post)

    def judge(self, post):
        payload = json.loads(post.body)
        id = payload["id"]
        key = post.headers["webhook-id"]
        assert_not_early(post.path, id, payload["due"], post.arrival)
        assert self.keys.setdefault(id, key) == key, f"{id} has the keys {self.keys[id]} and {key}"
        assert self.owners.setdefault(key, id) == id, f"{self.owners[key]} and {id} have the key {key}"
        if post.path == ENDPOINT_PATH:
            assert post.headers["webhook-signature"] == signature(post), f"{id} has a wrong signature"
        else:
            assert post.headers["x-id"] == id, f"{id} has the header {post.headers['x-id']}"
        self.arrivals[post.path].setdefault(id, post.arrival)

    def posted_before(self, path, instant):
        return {id for id, arrival in self.arrivals[path].items() if arrival < instant}


def signature(post):
    signed = f"{post.headers['webhook-id']}.{post.headers['webhook-timestamp']}.".encode() + post.body
    return "v1," + base64.b64encode(hmac.digest(SIGNING_KEY, signed, hashlib.sha256)).decode()
