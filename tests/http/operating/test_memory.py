"""Nodes with more events than their `memory` holds."""

import datetime
import random
import unittest

import nodes
from api_client import Client, escaped
from launcher import cluster
from nodes import Node, until

# The least `memory` holds about 26,000 rows, in all groups together.
MEMORY = "--memory=64MiB"
EVENTS = 20_000
BATCH = 500
TOPIC = "/v1/topics/t"
START = datetime.datetime(2099, 1, 1, tzinfo=datetime.UTC)


def time_of(second):
    return f"{START + datetime.timedelta(seconds=second):%Y-%m-%dT%H:%M:%S}.000Z"


def publish(api, dues, ids, **options):
    """Returns the status of each event, and repeats a batch that meets an election."""
    events = [{"id": id, "at": dues[id], "payload": id} | options for id in ids]

    def statuses():
        response = api.exchange("POST", f"{TOPIC}/batch", {"events": events})
        is_whole = response.status == 200 and not response.json["refused"]
        return is_whole and [result["status"] for result in response.json["results"]]

    return until(statuses)


def bytes_on_disk(api):
    lines = api.exchange("GET", "/metrics").body.decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("chronon_state_on_disk_bytes "))


def scheduled(api):
    listed, page = [], ""
    while page is not None:
        answer = api.exchange("GET", f"{TOPIC}/events?limit=1000&page={escaped(page)}").json
        listed += [(event["due"], event["id"]) for event in answer["events"]]
        page = answer["next_page"]
    return listed


class EventsOnDisk(unittest.TestCase):
    def test_events_on_disk_outlast_kills_and_are_found_changed_saved_and_fired(self):
        members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api", MEMORY))
        clients = [Client(member.ports["http"]) for member in members]
        draw = random.Random(1)
        dues = {f"e{second}": time_of(second) for second in draw.sample(range(EVENTS), EVENTS)}
        ids = list(dues)
        clients[0].put(TOPIC, {"partitions": 1})
        clients[0].put(f"{TOPIC}/groups/g", {}, 204)

        # Each member misses a third of the load, so the primary dies at least once.
        for turn, member in enumerate(members):
            member.kill()
            for start in range(turn * BATCH, EVENTS, 3 * BATCH):
                publish(clients[turn - 1], dues, ids[start : start + BATCH])
            member.start()
            member.wait_ready()
        for member in members:
            member.kill()
        for member in members:
            member.start()
        for member in members:
            member.wait_ready()
        until(lambda: all(bytes_on_disk(api) > 0 for api in clients))

        api = clients[0]
        early = ids[:BATCH]
        self.assertEqual(set(publish(api, dues, early)), {"duplicate"})
        cancelled, moved, fired = early[:20], early[20:40], early[40:60]
        for id in cancelled:
            api.delete(f"{TOPIC}/events/{id}")
            del dues[id]
        for number, id in enumerate(moved):
            dues[id] = time_of(EVENTS + number)
            api.patch(f"{TOPIC}/events/{id}", {"at": dues[id]})
        for id in fired:
            api.patch(f"{TOPIC}/events/{id}", {"in": "0s"})
            del dues[id]
        payloads = []
        while len(payloads) < len(fired):
            deliveries = api.post(f"{TOPIC}/groups/g/claim", {"wait": "15s"})["deliveries"]
            self.assertTrue(deliveries)
            payloads += [delivery["payload"] for delivery in deliveries]
        self.assertCountEqual(payloads, fired)
        self.assertEqual(api.get(f"{TOPIC}/events/{cancelled[0]}")["state"], "cancelled")
        self.assertEqual(api.get(f"{TOPIC}/events/{early[-1]}")["payload"], early[-1])

        expected = sorted((due, id) for id, due in dues.items())
        self.assertEqual(scheduled(api), expected)
        target = Node(self.addCleanup, MEMORY)
        target.api.post("/v1/restore", api.exchange("GET", "/v1/backup").body)
        self.assertEqual(scheduled(target.api), expected)
        until(lambda: bytes_on_disk(target.api) > 0)

    def test_a_backlog_on_disk_outlasts_a_kill_and_is_delivered_in_order(self):
        node = Node(self.addCleanup, MEMORY)
        api = node.api
        ids = [f"e{number}" for number in range(EVENTS)]
        dues = dict.fromkeys(ids, "2020-01-01T00:00:00Z")
        api.put(TOPIC, {"partitions": 1})
        for start in range(0, len(ids), BATCH):
            publish(api, dues, ids[start : start + BATCH])
        until(lambda: bytes_on_disk(api) > 0)
        node.kill()
        node.start()
        node.wait_ready()

        self.assertEqual(set(publish(api, dues, ids[:BATCH])), {"duplicate"})
        api.put(f"{TOPIC}/groups/g", {"from": "earliest"}, 204)
        payloads = []
        while len(payloads) < len(ids):
            deliveries = api.post(f"{TOPIC}/groups/g/claim", {"wait": "15s", "count": BATCH})["deliveries"]
            self.assertTrue(deliveries)
            payloads += [delivery["payload"] for delivery in deliveries]
            acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
            api.post("/v1/settlements", {"settlements": acks})
        self.assertEqual(payloads, ids)

    def test_lanes_retries_and_dead_letters_on_disk_outlast_a_kill_of_all_nodes(self):
        members = self.enterContext(cluster(nodes.BINARY, 3, "--http-api", MEMORY))
        api = Client(members[0].ports["http"])
        group = f"{TOPIC}/groups/g"
        api.put(TOPIC, {"partitions": 1})
        api.put(group, {"backoff": "1h", "max_backoff": "1h", "lease": "10m"}, 204)

        def work(count, **settlement):
            def claim():
                response = api.exchange("POST", f"{group}/claim", {"wait": "5s", "count": count})
                return response.status == 200 and response.json["deliveries"]

            deliveries = until(claim)
            steps = [{"delivery_id": delivery["delivery_id"]} | settlement for delivery in deliveries]
            until(lambda: api.exchange("POST", "/v1/settlements", {"settlements": steps}).status == 200)
            return [delivery["id"] for delivery in deliveries]

        dues = {f"e{number}": "2020-01-01T00:00:00Z" for number in range(EVENTS)}
        ids = list(dues)
        publish(api, dues, ids[:BATCH], flow="large")
        self.assertEqual(work(10, action="fail", reason="later"), ids[:10])
        self.assertEqual(work(10, action="fail", reason="never", give_up=True), ids[10:20])
        for start in range(BATCH, EVENTS, BATCH):
            publish(api, dues, ids[start : start + BATCH], flow="small" if start == 4 * BATCH else "large")
        until(lambda: bytes_on_disk(api) > 0)
        for member in members:
            member.kill()
        for member in members:
            member.start()
        for member in members:
            member.wait_ready()

        until(lambda: api.exchange("GET", f"{TOPIC}/events/e0").status == 200)
        self.assertEqual([attempt["reason"] for attempt in api.get(f"{TOPIC}/events/e0")["attempts"]], ["later"])
        letters = api.get(f"{group}/dead-letters")["dead_letters"]
        self.assertEqual({letter["id"]: letter["reason"] for letter in letters}, dict.fromkeys(ids[10:20], "never"))
        self.assertEqual(api.post(f"{group}/redrive", {"all": True})["redriven"], 10)
        self.assertCountEqual(work(100, action="ack"), ids[10:60] + ids[4 * BATCH : 4 * BATCH + 50])
