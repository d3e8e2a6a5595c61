"""Splits of a topic's partitions."""

import itertools
import json
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from nodes import Node, Receiver, SharedNodeTest, chronon, until


def batch(prefix, count=16, **fields):
    return {"events": [{"id": f"{prefix}{n}", "payload": f"{prefix}{n}", **fields} for n in range(count)]}


def outcomes(answer):
    return [(result["status"], result["partition"]) for result in answer["results"]]


class Splits(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.api.put(self.topic, {"partitions": 1})
        self.first = self.api.get(self.topic)["partitions"][0]

    def split(self, status=200, **fields):
        return self.api.post(f"{self.topic}/split", fields, status)

    def send(self, events):
        return set(outcomes(self.api.post(f"{self.topic}/batch", events)))

    def test_earlier_events_are_duplicates_and_can_be_found_and_cancelled(self):
        old, new = batch("old", **{"in": "1h"}), batch("new", 40, **{"in": "1h"})
        self.send(old)
        self.split()
        self.assertEqual(self.split()["partitions"], 4)
        self.assertEqual(self.send(old), {("duplicate", self.first)})
        self.assertEqual(self.send(new), {("accepted", self.first + n) for n in range(4)})
        for event in old["events"] + new["events"]:
            self.api.delete(f"{self.topic}/events/{event['id']}")
        self.assertEqual(self.api.get(self.topic)["counters"]["scheduled"], 0)

    def claim_latest(self, group, **fields):
        request = {"options": {"from": "latest"}, "count": 100, **fields}
        return {of["id"] for of in self.api.post(f"{self.topic}/groups/{group}/claim", request)["deliveries"]}

    def test_a_group_at_latest_gets_every_later_event_although_it_began_during_a_split(self):
        def begin(number):
            time.sleep(number * 0.002)
            self.claim_latest(number)

        with ThreadPoolExecutor(21) as pool:
            calls = [pool.submit(self.split), *(pool.submit(begin, number) for number in range(20))]
        for call in calls:
            call.result()
        self.send(batch("later"))
        for number in range(20):
            received = set()
            while len(received) < 16 and (more := self.claim_latest(number, wait="5s")):
                received |= more
            self.assertEqual(len(received), 16, number)

    def test_workers_that_begin_together_at_latest_get_no_earlier_event_of_a_child(self):
        self.split()
        self.send(batch("earlier"))
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(set().union(*pool.map(self.claim_latest, ["g"] * 8)), set())
        self.assertEqual(self.claim_latest("g"), set())

    def test_a_replacement_never_moves_a_scheduled_event_to_another_partition(self):
        self.topic = f"{self.topic}-wide"
        self.api.put(self.topic, {"partitions": 2})
        keys = {self.publish(f"probe{n}", key=f"k{n}", in_="1h")["partition"]: f"k{n}" for n in range(16)}
        old_key, new_key = keys.values()
        event = f"{self.topic}/events/a"
        self.publish("a", key=old_key, in_="1h", payload="old")
        moved = {"key": new_key, "in": "1h", "payload": "new"}
        self.assertIn("cancel the id first", self.api.put(event, moved, 400)["detail"])
        self.assertEqual(self.api.get(event)["payload"], "old")
        self.assertEqual(self.api.put(event, {"in": "1h"}, 201)["replaced"], 1)
        self.api.delete(event)
        self.assertEqual(self.api.put(event, moved, 201)["replaced"], 0)

    def test_keys_move_only_on_request_and_schedules_without_keys_never(self):
        def keyed(prefix):
            return {"events": [{"id": f"{prefix}{n}", "key": f"k{n}"} for n in range(16)]}

        schedules = [f"{self.topic}/schedules/k{n}" for n in range(16)]
        for schedule in schedules:
            self.api.put(schedule, {"cron": "0 0 1 1 *"})
        self.split()
        self.assertEqual(self.send(keyed("a")), {("accepted", self.first)})
        self.split(partitions=[self.first], move_keys=True)
        self.assertEqual(self.send(keyed("a")), {("duplicate", self.first)})
        self.assertEqual(self.send(keyed("b")), {("accepted", self.first), ("accepted", self.first + 2)})
        for schedule in schedules:
            self.assertTrue(self.api.post(f"{schedule}/trigger")["accepted"])
        with self.api.stream(f"{self.topic}/replay") as events:
            places = [data["partition"] for kind, _, data in events if kind is None and "@" in data["id"]]
        self.assertEqual(places, [self.first] * len(schedules))

    def test_a_schedule_follows_its_key_into_the_child(self):
        keys = [f"k{n}" for n in range(8)]
        for key in keys:
            self.api.put(f"{self.topic}/schedules/of-{key}", {"cron": "0 0 1 1 *", "key": key})
        self.split(move_keys=True)
        places = {key: self.publish(key, key=key)["partition"] for key in keys}
        self.assertEqual(len(set(places.values())), 2)
        for key in keys:
            self.api.post(f"{self.topic}/schedules/of-{key}/trigger")
        with self.api.stream(f"{self.topic}/replay") as events:
            fired = {
                data["key"]: data["partition"]
                for kind, _, data in events
                if kind is None and "@" in data["id"]
            }
        self.assertEqual(fired, places)

    def test_an_endpoint_a_tail_and_a_paused_group_extend_to_the_child(self):
        receiver, group, events = Receiver(self.addCleanup), f"{self.topic}/groups/g", batch("e")
        ids = {event["id"] for event in events["events"]}
        self.api.put(f"{self.topic}/endpoints/e", {"target": f"{receiver.url}/in"})
        self.api.post(f"{group}/claim", {})
        self.api.send("POST", f"{group}/pause")
        with self.api.stream(f"{self.topic}/tail") as tail:
            self.split()
            self.assertEqual(len(self.send(events)), 2)
            self.assertEqual({data["id"] for _, _, data in itertools.islice(tail, len(ids))}, ids)
        self.assertEqual({receiver.next()[2].decode() for _ in ids}, ids)
        self.assertEqual(self.api.post(f"{group}/claim", {})["deliveries"], [])
        self.api.send("POST", f"{group}/resume")
        self.assertEqual(
            {of["id"] for of in self.api.post(f"{group}/claim", {"count": 99})["deliveries"]}, ids
        )

    def test_a_split_with_the_expected_count_happens_once(self):
        server = ["--server", f"http://{self.node.grpc}", "--json"]
        answer = self.split(from_partitions=1)
        again = json.loads(chronon("topic", "split", self.name, "--from-partitions", "1", *server))
        self.assertEqual(again, answer | {"topic": self.name})
        layout = self.api.get(f"{self.topic}/layout")
        self.assertEqual([of["parent"] for of in layout["partitions"]], [None, self.first])
        self.assertEqual(json.loads(chronon("topic", "layout", self.name, *server)), layout)

    def test_an_impossible_request_is_refused_with_the_reason(self):
        self.assertIn("has no partition 7", self.split(404, partitions=[7])["detail"])
        self.assertIn("twice", self.split(400, partitions=[0, self.first])["detail"])
        self.assertIn("count is 1", self.split(400, from_partitions=2)["detail"])
        self.api.put(f"{self.topic}-wide", {"partitions": 501})
        self.assertIn("limit is 1000", self.api.post(f"{self.topic}-wide/split", {}, 400)["detail"])
        self.assertIn("placement", self.api.put(f"{self.topic}-own", {"dedicated": True}, 400)["detail"])
        self.assertIn("dedicated", self.api.put(f"{self.topic}-own", {"consensus": "raft"}, 400)["detail"])


class Restore(unittest.TestCase):
    def test_events_and_finished_ids_return_to_their_partitions(self):
        source, target = Node(self.addCleanup).api, Node(self.addCleanup).api
        source.put("/v1/topics/t", {"partitions": 1, "max_retained": 0})
        source.put("/v1/topics/t/endpoints/e", {"target": f"{Receiver(self.addCleanup).url}/in"})
        batches = []
        for prefix in "ab":
            batches += [batch(f"{prefix}-done"), batch(f"{prefix}-later", **{"in": "1h"})]
            for events in batches[-2:]:
                source.post("/v1/topics/t/batch", events)
            source.post("/v1/topics/t/split", {})
        until(lambda: source.get("/v1/topics/t")["counters"]["retained"] == 0)

        target.post("/v1/restore", source.exchange("GET", "/v1/backup").body)
        self.assertEqual(target.get("/v1/topics/t/layout"), source.get("/v1/topics/t/layout"))
        for events in [*batches, batch("new")]:
            self.assertEqual(*(outcomes(api.post("/v1/topics/t/batch", events)) for api in (source, target)))
