"""One topic with one consumer group, as its publisher and its workers use them."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from api_client import Client, escaped
from nodes import SharedNodeTest, until

Json = dict[str, Any]


@dataclass(frozen=True)
class Queue:
    api: Client
    name: str

    @property
    def topic(self) -> str:
        return f"/v1/topics/{self.name}"

    @property
    def group(self) -> str:
        return f"{self.topic}/groups/g"

    def create(self, partitions: int = 1, **options: object) -> "Queue":
        self.api.put(self.topic, {"partitions": partitions})
        self.api.put(self.group, options, 204)
        return self

    def limit(self, **limits: object) -> None:
        self.api.put(f"{self.group}/limits", limits)

    def add(self, *events: Json) -> None:
        receipt = self.api.post(f"{self.topic}/batch", {"events": events})
        assert receipt["accepted"] == len(events), receipt["results"][:3]

    def fill(self, *events: Json) -> None:
        """Adds events that are due at once, and waits until the group has all of them."""
        lag = self.api.get(self.group)["lag"] + len(events)
        for start in range(0, len(events), 10_000):
            self.add(*events[start : start + 10_000])
        until(lambda: self.api.get(self.group)["lag"] == lag, "the events are due", 60)

    def claim(self, count: int = 1, wait: str = "0s", **fields: object) -> list[Json]:
        return self.api.post(f"{self.group}/claim", {"count": count, "wait": wait, **fields})["deliveries"]

    def next(self, **fields: object) -> Json:
        [delivery] = self.claim(wait="30s", **fields)
        return delivery

    def order(self, count: int) -> list[str]:
        """Claims events one by one, which shows the order in which the partition chooses them."""
        return [self.next()["id"] for _ in range(count)]

    def settle(self, delivery: Json, action: str, status: int = 204, **fields: object) -> Json:
        return self.api.post(f"/v1/deliveries/{escaped(delivery['delivery_id'])}/{action}", fields, status)

    def event(self, id: str) -> Json:
        return self.api.get(f"{self.topic}/events/{escaped(id)}")

    def outcome(self, id: str, query: str = "") -> Json:
        return self.api.get(f"{self.topic}/events/{escaped(id)}/outcome?{query}")

    def cancel(self, id: str, query: str = "", status: int = 200) -> Json:
        return self.api.delete(f"{self.topic}/events/{escaped(id)}?{query}", status)

    def search(self, query: str) -> list[str]:
        """Returns the sorted ids of all pages."""
        ids = []
        page = ""
        while page is not None:
            answer = self.api.get(f"{self.topic}/events?{query}&page={escaped(page)}")
            ids += [event["id"] for event in answer["events"]]
            page = answer["next_page"]
        return sorted(ids)


class QueueTest(SharedNodeTest):
    def setUp(self) -> None:
        super().setUp()
        self.queue = Queue(self.api, self.name)


def ids(deliveries: list[Json]) -> list[str]:
    return [delivery["id"] for delivery in deliveries]


def seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def granted(delivery: Json) -> float:
    """Returns the time of a grant by the cluster's clock, which a slow test cannot distort."""
    return seconds(delivery["lease_expires"]) - delivery["lease_ms"] / 1000


def advance(api: Client, span: str) -> None:
    api.post("/v1/dev/clock", {"advance": span})


def start_hour(api: Client) -> None:
    """Moves the clock just past a full hour, so that only an advance makes an hourly schedule occur."""
    advance(api, f"{3660 - int(seconds(api.get('/v1/clock')['time'])) % 3600}s")
