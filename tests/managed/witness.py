"""A client of a protected cluster that judges deliveries by its own records and its own clock."""

import http.client
import itertools
import json
import random
import re
import ssl
import time
from collections import defaultdict
from contextlib import closing
from datetime import UTC, datetime

TOLERANCE_SECONDS = 0.5
GROUP_OPTIONS = {"lease": "10s"}


class Api:
    def __init__(self, founder, machines):
        self.machines = machines
        self.tls = ssl.create_default_context(cafile=founder.data_dir / "managed/ca.pem")
        contexts = (founder.root / ".config/chronon/contexts.toml").read_text()
        self.headers = {"Authorization": "Bearer " + re.search(r'token = "(.*)"', contexts)[1]}

    def attempt(self, method, path, body):
        """Asks any node. Returns None if the call should be repeated."""
        address = random.choice(self.machines).address
        with closing(http.client.HTTPSConnection(address, 8080, timeout=12, context=self.tls)) as link:
            try:
                link.request(method, f"/v1{path}", json.dumps(body), self.headers)
                response = link.getresponse()
                answer = json.loads(response.read() or "{}")
            except (OSError, http.client.HTTPException):
                return None
        if response.status < 300:
            return answer
        assert answer["retry"] != "never", f"{path}: {answer}"
        return None

    def call(self, method, path, body):
        deadline = time.monotonic() + 180
        while (answer := self.attempt(method, path, body)) is None:
            assert time.monotonic() < deadline, f"no node answers {path}"
            time.sleep(0.1)
        return answer


class Producer:
    """Publishes to `orders`: singly, for tomorrow, or in a transaction that also writes to `ledger`."""

    def __init__(self, api):
        self.api = api
        self.numbers = itertools.count()
        self.accepted = []

    def step(self):
        kind = random.choice(["single"] * 6 + ["pair", "tomorrow"])
        id = f"{kind}-{next(self.numbers)}"
        due = time.time() + (86400 if kind == "tomorrow" else random.uniform(0, 5))
        at = datetime.fromtimestamp(due, UTC).isoformat(timespec="milliseconds")
        event = {"id": id, "key": str(random.randrange(50)), "at": at, "payload": {"id": id, "due": due}}
        if kind == "pair":
            events = [event | {"topic": topic} for topic in ("orders", "ledger")]
            self.api.call("POST", "/transactions", {"events": events})
        else:
            self.api.call("POST", "/topics/orders/events", event)
        if kind != "tomorrow":
            self.accepted.append(id)
        time.sleep(0.05)


class Consumer:
    """Fails if an event is early, is stored twice, or comes again after a confirmed acknowledgement."""

    def __init__(self, api, topic, group):
        self.api = api
        self.path = f"/topics/{topic}/groups/{group}"
        self.places = defaultdict(set)
        self.settled = set()

    def step(self):
        wanted = {"count": 200, "wait": "1s", "options": GROUP_OPTIONS}
        deliveries = self.api.call("POST", f"{self.path}/claim", wanted)["deliveries"]
        if not deliveries:
            return
        ids = [self.judge(delivery) for delivery in deliveries]
        acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
        results = self.api.call("POST", "/settlements", {"settlements": acks})["results"]
        self.settled.update(id for id, result in zip(ids, results, strict=True) if result["ok"])
        time.sleep(0.2)

    def judge(self, delivery):
        payload = delivery["payload"]
        # An occurrence of a schedule is known by its time.
        id = payload.get("id", delivery["due"])
        due = payload.get("due") or datetime.fromisoformat(id).timestamp()
        assert time.time() >= due - TOLERANCE_SECONDS, f"{self.path}: {id} is early"
        assert id not in self.settled, f"{self.path}: {id} came after its acknowledgement"
        self.places[id].add((delivery["partition"], delivery["offset"]))
        assert len(self.places[id]) == 1, f"{self.path}: {id} is stored at {self.places[id]}"
        return id

    def receive(self, ids):
        """Consumes until it has seen `ids`, and for as long again as an event may be delayed."""
        deadline = time.monotonic() + 120
        while missing := set(ids) - self.places.keys():
            assert time.monotonic() < deadline, f"{self.path} lacks {sorted(missing)[:20]}"
            self.step()
        deadline = time.monotonic() + 6
        while time.monotonic() < deadline:
            self.step()
