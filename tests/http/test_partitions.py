"""Topics with more partitions than the cluster has consensus groups."""

import unittest

from api_client import escaped
from jobs.worker import advance
from nodes import Node, Receiver, SharedNodeTest, until

PARTITIONS = 40


class ManyPartitions(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.api.put(self.topic, {"partitions": PARTITIONS})

    def test_each_event_is_stored_found_and_claimed_once(self):
        ids, group = {f"e{n}" for n in range(120)}, f"{self.topic}/groups/g"
        batch = {"events": [{"id": id} for id in ids]}
        first, again = (self.api.post(f"{self.topic}/batch", batch)["results"] for _ in range(2))
        places = {(result["partition"], result["offset"]) for result in first}
        self.assertEqual(len(places), len(ids))
        self.assertGreater(len({partition for partition, _ in places}), PARTITIONS // 2)
        self.assertEqual({result["status"] for result in again}, {"duplicate"})
        with self.api.stream(f"{self.topic}/replay") as events:
            self.assertEqual(sorted(data["id"] for kind, _, data in events if kind is None), sorted(ids))

        claimed = []
        while len(claimed) < len(ids):
            claimed += self.api.post(f"{group}/claim", {"count": 50, "wait": "15s"})["deliveries"]
        self.assertEqual(sorted(of["id"] for of in claimed), sorted(ids))
        done = [{"delivery_id": of["delivery_id"], "action": "ack"} for of in claimed[1:]]
        self.api.post("/v1/settlements", {"settlements": done})
        self.api.post(f"/v1/deliveries/{escaped(claimed[0]['delivery_id'])}/fail", {"give_up": True}, 204)
        self.assertEqual(self.api.get(f"{self.topic}/events/{claimed[-1]['id']}")["state"], "processed")
        self.assertEqual(self.api.post(f"{group}/redrive", {"all": True})["redriven"], 1)
        self.assertEqual(self.api.get(group)["lag"], 1)

    def test_scheduled_events_are_listed_in_order_and_deleted_with_their_topic(self):
        events = [{"id": f"e{n:02}", "in": f"{n + 1}h"} for n in range(60)]
        self.api.post(f"{self.topic}/batch", {"events": events})
        self.api.delete(f"{self.topic}/events/e07")
        listed = self.api.get(f"{self.topic}/events?limit=10")["events"]
        self.assertEqual([of["id"] for of in listed], [f"e{n:02}" for n in range(11) if n != 7])
        self.assertEqual(self.api.delete(f"{self.topic}?confirm={self.name}")["scheduled"], 59)
        self.api.put(self.topic, {"partitions": PARTITIONS})
        self.assertEqual(self.api.get(f"{self.topic}/events")["events"], [])

    def test_an_id_whose_window_has_ended_goes_to_the_partition_of_its_new_flow(self):
        api = Node(self.addCleanup).api
        api.put(self.topic, {"partitions": PARTITIONS, "dedup_window": "1h"})

        def publish(id, flow):
            event = {"id": id, "flow": flow, "in": "1h"}
            (published,) = api.post(f"{self.topic}/batch", {"events": [event]})["results"]
            return published["status"], published["partition"]

        (_, first), (_, second) = publish("a", "paying"), publish("b", "trial")
        self.assertNotEqual(first, second)
        self.assertEqual(publish("a", "trial"), ("duplicate", first))
        api.delete(f"{self.topic}/events/a")
        advance(api, "2h")
        self.assertEqual(publish("a", "trial"), ("accepted", second))

    def test_a_count_or_a_name_beyond_the_limits_is_refused(self):
        for name, count, why in [("t", 1001, "at most 1000"), ("n" * 242, 3, "at most 241 bytes")]:
            self.assertIn(why, self.api.put(f"/v1/topics/{name}", {"partitions": count}, 400)["detail"])


class Restore(unittest.TestCase):
    def test_schedules_and_endpoints_work_in_any_partition_also_after_a_restore(self):
        source, target = Node(self.addCleanup).api, Node(self.addCleanup).api
        receiver, names = Receiver(self.addCleanup), [f"s{n}" for n in range(6)]
        source.put("/v1/topics/t", {"partitions": PARTITIONS})
        source.put("/v1/topics/t/endpoints/e", {"target": f"{receiver.url}/in"})
        for name in names:
            source.put(f"/v1/topics/t/schedules/{name}", {"cron": "0 0 1 1 *", "payload": name})
        source.post("/v1/topics/t/events", {"id": "done", "payload": "done"}, 201)
        self.assertEqual(receiver.next()[2], b"done")
        until(lambda: source.get("/v1/topics/t/events/done")["state"] == "processed")

        target.post("/v1/restore", source.exchange("GET", "/v1/backup").body)
        self.assertEqual(target.get("/v1/topics/t")["settings"]["partitions"], PARTITIONS)
        self.assertEqual(target.post("/v1/topics/t/events", {"id": "done"})["status"], "duplicate")
        listed = target.get("/v1/topics/t/schedules")["schedules"]
        self.assertEqual([of["name"] for of in listed], names)
        target.post("/v1/dev/clock", {"advance": "365d"})
        self.assertEqual(sorted(receiver.next()[2].decode() for _ in names), names)
