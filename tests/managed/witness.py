"""Clients of a protected cluster's HTTP API, which judge deliveries by their own records and clock."""

import http.client
import itertools
import json
import random
import re
import ssl
import time
from contextlib import closing
from datetime import UTC, datetime

from history import History, Span, assert_not_early
from machines import SECONDS_MAX

GROUP_OPTIONS = {"lease": "10s"}
DAY_SECONDS = 86400
KAFKA_PORT = 9092


def timestamp(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def draw_due():
    """Some events wait long enough to be scheduled throughout a fault or a backup."""
    return time.time() + random.uniform(0, random.choice([2, 5, 30]))


class Api:
    def __init__(self, founder, machines):
        self.machines = machines
        self.authority = founder.data_dir / "managed/ca.pem"
        self.tls = ssl.create_default_context(cafile=self.authority)
        contexts = (founder.root / ".config/chronon/contexts.toml").read_text()
        self.token = re.search(r'token = "(.*)"', contexts)[1]

    def attempt(self, method, path, body, refusal):
        """Asks any node. Returns None if the call should be repeated."""
        address = random.choice(self.machines).address
        headers = {"Authorization": f"Bearer {self.token}"}
        with closing(http.client.HTTPSConnection(address, 8080, timeout=12, context=self.tls)) as link:
            try:
                link.request(method, f"/v1{path}", None if body is None else json.dumps(body), headers)
                response = link.getresponse()
                answer = json.loads(response.read() or "{}")
            except (OSError, http.client.HTTPException):
                return None
        if response.status < 300:
            is_partial = method == "GET" and answer.get("unavailable_partitions")
            return None if is_partial else answer
        if answer["code"] == refusal:
            return answer
        assert answer["retry"] != "never", f"{method} {path}: {answer}"
        return None

    def call(self, method, path, body=None, refusal=None):
        """Returns the answer, which may be a problem with the code `refusal`."""
        deadline = time.monotonic() + SECONDS_MAX
        while (answer := self.attempt(method, path, body, refusal)) is None:
            assert time.monotonic() < deadline, f"no node answers {method} {path}"
            time.sleep(0.1)
        return answer

    def scheduled_ids(self, topic):
        path = f"/topics/{topic}/events?limit=100"
        pages = [self.call("GET", path)]
        while token := pages[-1]["next_page"]:
            pages.append(self.call("GET", f"{path}&page={token}"))
        return [event["id"] for page in pages for event in page["events"]]


class Producer:
    """Publishes to `orders`. A *pair* is a transaction that also writes to `ledger`."""

    def __init__(self, api):
        self.api = api
        self.numbers = itertools.count()
        self.orders = History()
        self.pairs = History()
        self.tomorrow = History()

    def step(self):
        actions = [self.publish_single] * 5 + [self.publish_pair, self.publish_tomorrow, self.cancel]
        random.choice(actions)()
        time.sleep(0.05)

    def publish_single(self):
        self.publish(self.orders, "single", draw_due())

    def publish_tomorrow(self):
        self.publish(self.tomorrow, "tomorrow", time.time() + DAY_SECONDS)

    def publish_pair(self):
        due = draw_due()
        event = self.new_event("pair", due)
        for history in self.orders, self.pairs:
            history.begin(event["id"], due)
        events = [event | {"topic": topic} for topic in ("orders", "ledger")]
        self.api.call("POST", "/transactions", {"events": events})
        for history in self.orders, self.pairs:
            history.confirm(event["id"])

    def cancel(self):
        """Publishes an event and cancels it, which races with its due time."""
        id = self.publish(self.orders, "cancel", draw_due())
        path = f"/topics/orders/events/{id}"
        begin = time.time()
        answer = self.api.call("DELETE", f"{path}?only=scheduled", refusal="not_scheduled")
        # The refusal may follow an attempt that has succeeded without an answer.
        if "code" not in answer or self.api.call("GET", path)["state"] == "cancelled":
            self.orders.cancels[id] = Span(begin, time.time())

    def publish(self, history, kind, due):
        event = self.new_event(kind, due)
        history.begin(event["id"], due)
        self.api.call("POST", "/topics/orders/events", event)
        history.confirm(event["id"])
        return event["id"]

    def new_event(self, kind, due):
        id = f"{kind}-{next(self.numbers)}"
        return {
            "id": id,
            "key": str(random.randrange(50)),
            "at": timestamp(due),
            "payload": {"id": id, "due": due},
        }


class Consumer:
    """Fails if an event is early, is stored twice, or comes again after a confirmed acknowledgement."""

    def __init__(self, api, topic, group):
        self.api = api
        self.path = f"/topics/{topic}/groups/{group}"
        self.places = {}
        self.settled = set()

    def step(self):
        deliveries = self.api.call("POST", f"{self.path}/claim", {"count": 200, "wait": "1s"})["deliveries"]
        if not deliveries:
            return
        ids = [self.judge(delivery) for delivery in deliveries]
        self.settled.update(itertools.compress(ids, self.acknowledge(deliveries)))
        time.sleep(0.2)

    def acknowledge(self, deliveries):
        """Returns for each delivery whether the cluster has confirmed its acknowledgement."""
        acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
        results = self.api.call("POST", "/settlements", {"settlements": acks})["results"]
        return [result["ok"] for result in results]

    def judge(self, delivery):
        payload = delivery["payload"]
        # An occurrence of a schedule is known by its time.
        id = payload.get("id") or datetime.fromisoformat(delivery["due"]).timestamp()
        assert_not_early(self.path, id, payload.get("due", id), time.time())
        assert id not in self.settled, f"{self.path}: {id} came after its acknowledgement"
        place = (delivery["partition"], delivery["offset"])
        first_place = self.places.setdefault(id, place)
        assert place == first_place, f"{self.path}: {id} is stored at {first_place} and {place}"
        return id


class Biller(Consumer):
    """Acknowledges orders and publishes their invoices in one transaction."""

    def __init__(self, api):
        super().__init__(api, "orders", "billing")

    def acknowledge(self, deliveries):
        acks = [delivery["delivery_id"] for delivery in deliveries]
        # The invoices have no message ids, so deduplication cannot hide a second one.
        events = [{"topic": "invoices", "payload": delivery["payload"]} for delivery in deliveries]
        answer = self.api.call("POST", "/transactions", {"acks": acks, "events": events}, "lease_lost")
        return ["code" not in answer] * len(deliveries)
