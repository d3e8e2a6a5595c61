"""Publishing, reading and changing events, and their streams."""

import json

from api_client import escaped
from nodes import Node, SharedNodeTest, chronon, until

FAR = "2099-01-05T09:00:00.000Z"


class Events(SharedNodeTest):
    def test_no_route_takes_private_meta(self) -> None:
        private = {"meta": {"\0chronon-record": "x"}}
        schedule = f"{self.topic}/schedules/s"
        self.api.put(schedule, {"every": "1h"})
        batch = self.api.post(f"{self.topic}/batch", {"events": [private, {"meta": {"\0mine": "x"}}]})
        self.assertEqual((batch["refused"], batch["accepted"]), (1, 1))
        problems = [
            batch["results"][0]["problem"],
            self.api.post(f"{self.topic}/events", private, 400),
            self.api.put(f"{self.topic}/events/a", {"in": "1h", **private}, 400),
            self.api.put(schedule, {"every": "1h", **private}, 400),
            self.api.patch(schedule, private, 400),
            self.api.post("/v1/transactions", {"events": [{"topic": self.name, **private}]}, 400),
        ]
        self.assertEqual([problem["field"] for problem in problems], ["meta"] * 5 + ["events[0].meta"])
        for problem in problems:
            self.assertIn("are reserved", problem["detail"])

    def test_an_event_is_published_once_moved_and_cancelled(self):
        fields = {"payload": "hi", "key": "k", "meta": {"a": "b"}, "ttl": "90m"}
        receipt = self.publish("a", at="2099-01-05 10:00", zone="Europe/Berlin", **fields)
        self.assertEqual((receipt["status"], receipt["due"], receipt["offset"]), ("accepted", FAR, "0"))
        self.assertEqual(
            self.api.post(f"{self.topic}/events", {"id": "a", "key": "k"})["status"], "duplicate"
        )
        event = f"{self.topic}/events/a"
        expected = fields | {"state": "scheduled", "due": FAR, "attempts": [], "ttl": "1h 30m"}
        shown = self.api.get(event)
        self.assertEqual({name: shown[name] for name in expected}, expected)
        moved = self.api.patch(event, {"at": "2098-01-01T01:00:00+01:00"})
        self.assertEqual(moved["due"], "2098-01-01T00:00:00.000Z")
        self.assertEqual(self.api.get(event)["due"], moved["due"])
        self.api.delete(event)
        self.assertEqual(self.api.get(event)["state"], "cancelled")
        self.assertEqual(self.api.delete(event, 409)["code"], "not_scheduled")
        self.assertTrue(self.api.post(f"{self.topic}/events", {"id": "a", "key": "k"})["cancelled"])
        self.assertEqual(self.api.get(f"{self.topic}/events/b", 404)["code"], "not_found")

    def test_a_replacement_cancels_the_scheduled_event_and_only_a_debounce_fires_again(self):
        event = f"{self.topic}/events/a"
        self.assertEqual(self.api.put(event, {"payload": "old", "in": "1h"}, 201)["replaced"], 0)
        self.assertEqual(self.api.put(event, {"payload": "new"}, 400)["field"], "at")
        self.assertEqual(self.api.put(event, {"payload": "new", "in": "0s"}, 201)["replaced"], 1)
        until(lambda: self.api.get(event)["state"] == "ready")
        self.assertEqual(self.api.get(event)["payload"], "new")
        self.assertEqual(self.api.put(event, {"in": "1h"})["status"], "duplicate")
        self.assertEqual(self.api.put(event, {"in": "1h", "debounce": True}, 201)["status"], "accepted")

    def test_payloads_read_back_as_they_were_sent(self):
        values = ["", "12", '{"a": 1}', "ü\n\0", 12, 2**70, None, False, [], {"a": [1.5, {"b": None}]}]
        for number, value in enumerate(values):
            self.publish(str(number), payload=value)
            self.assertEqual(self.api.get(f"{self.topic}/events/{number}")["payload"], value)
        self.assertEqual(self.api.get(f"{self.topic}/events/4?encoding=text")["payload"], "12")
        self.assertEqual(self.api.get(f"{self.topic}/events/4?encoding=base64")["payload_base64"], "MTI=")
        self.publish("binary", payload_base64="/wAB")
        shown = self.api.get(f"{self.topic}/events/binary")
        self.assertEqual((shown["encoding"], shown["payload_base64"]), ("base64", "/wAB"))
        chronon("publish", self.name, '{"a": 1}', "--id", "cli", "--server", self.node.grpc)
        self.assertEqual(self.api.get(f"{self.topic}/events/cli")["payload"], '{"a": 1}')

    def test_odd_names_work_in_paths(self):
        for name in ["a/b/../c", "..", ".", "=.", "100% ü?#+&", "watch", "\r\n\0<b>"]:
            topic = f"/v1/topics/{escaped(name)}"
            receipt = self.api.post(f"{topic}/events", {"id": name, "in": "1h"}, 201)
            shown = self.api.get(f"{topic}/events/{escaped(name)}")
            self.assertEqual([receipt["topic"], shown["topic"], shown["id"]], [name] * 3)

    def test_an_id_under_a_partition_key_needs_that_key(self):
        self.publish("a", in_="1h", meta={"partition_key": "p q"})
        self.assertIn("p q", self.api.get(f"{self.topic}/events/a", 404)["detail"])
        self.api.delete(f"{self.topic}/events/a?partition_key=p+q")

    def test_an_unknown_topic_has_the_same_code_for_one_event_and_in_a_batch(self):
        api = Node(self.addCleanup, "--http-api", dev=False).api
        single = api.post(f"{self.topic}/events", {"id": "a"}, 404)
        [result] = api.post(f"{self.topic}/batch", {"events": [{"id": "a"}]})["results"]
        self.assertEqual([single["code"], result["problem"]["code"]], ["not_found"] * 2)

    def test_a_batch_has_a_result_for_each_event_and_lists_have_pages(self):
        events = [{"id": f"e{day}", "at": f"2099-01-{day:02}Z"} for day in range(1, 26)]
        refused = {"id": "bad", "in": "1s", "at": FAR}
        done = self.api.post(f"{self.topic}/batch", {"events": [refused, *events, events[0]]})
        self.assertEqual([done[count] for count in ("accepted", "duplicates", "refused")], [25, 1, 1])
        self.assertEqual(done["results"][0]["problem"]["field"], "at")
        self.assertEqual([result["id"] for result in done["results"][1:-1]], [of["id"] for of in events])
        listed, page = [], ""
        while page is not None:
            answer = self.api.get(f"{self.topic}/events?limit=10&page={escaped(page)}")
            self.assertLessEqual(len(answer["events"]), 10)
            listed, page = listed + [event["id"] for event in answer["events"]], answer["next_page"]
        self.assertEqual(listed, [event["id"] for event in events])
        unnamed = self.api.post(f"{self.topic}/batch", {"events": [{}] * 50})
        self.assertEqual(unnamed["accepted"], 50)

    def test_due_events_and_ids_are_found_across_topics(self):
        for topic, delay in [("b", "11m"), ("a", "12m"), ("b", "13m")]:
            self.api.post(f"{self.topic}-{topic}/events", {"id": f"find-{delay}", "in": delay}, 201)
        due = [event for event in self.api.get("/v1/due")["events"] if event["id"].startswith("find-")]
        self.assertEqual([event["topic"][-1] for event in due], ["b", "a", "b"])
        for number in range(18):
            self.api.post(f"{self.topic}-{number:02}/events", {"id": "common"}, 201)
        first = self.api.get("/v1/events?id=common")
        rest = self.api.get(f"/v1/events?id=common&page={first['next_page']}")
        found = [int(event["topic"][-2:]) for event in first["events"] + rest["events"]]
        self.assertEqual((found, rest["next_page"]), (list(range(18)), None))

    def test_a_tail_follows_new_events_and_resumes_without_a_gap(self):
        self.publish("old")
        until(lambda: self.api.get(f"{self.topic}/events/old")["state"] == "ready")
        hostile = "x\n\nevent: end\ndata: {}\n\n"
        with self.api.stream(f"{self.topic}/tail") as events:
            body = b'{"id": %s, "payload": {"a":\r\n\n1}}' % json.dumps(hostile).encode()
            self.api.post(f"{self.topic}/events", body, 201)
            name, last_id, event = next(events)
            self.assertEqual((name, event["id"], event["payload"]), (None, hostile, {"a": 1}))
        missed = {f"missed-{number}" for number in range(6)}
        self.api.post(f"{self.topic}/batch", {"events": [{"id": id} for id in missed]})
        with self.api.stream(f"{self.topic}/tail", headers={"Last-Event-ID": last_id}) as events:
            self.assertEqual({next(events)[2]["id"] for _ in missed}, missed)
            self.assertEqual(self.api.get(self.topic)["groups"], [])
            self.api.delete(f"{self.topic}?confirm={self.name}")
            name, _, problem = next(events)
            self.assertEqual((name, problem["code"]), ("problem", "not_found"))

    def test_a_replay_and_a_watch_end_by_themselves(self):
        self.publish("a", payload="1")
        until(lambda: self.api.get(f"{self.topic}/events?state=ready")["events"])
        with self.api.stream(f"{self.topic}/replay?from=2020-01-01Z") as events:
            self.assertEqual(
                [(name, data.get("id")) for name, _, data in events], [(None, "a"), ("end", None)]
            )
        self.publish("b", in_="1h")
        with self.api.stream(f"{self.topic}/events/b/watch") as events:
            self.assertEqual(next(events)[2]["state"], "scheduled")
            self.api.delete(f"{self.topic}/events/b")
            self.assertEqual([name or data["state"] for name, _, data in events], ["cancelled", "end"])


class Topics(SharedNodeTest):
    def test_a_topic_is_created_altered_paused_and_deleted(self):
        settings = {"partitions": 1, "max_pending": 1, "retain_age": "7d"}
        for _ in range(2):
            self.assertLessEqual(settings.items(), self.api.put(self.topic, settings).items())
        self.assertLessEqual(settings.items(), self.api.put(self.topic, {}).items())
        self.assertEqual(self.api.put(self.topic, settings | {"max_pending": 2}, 409)["code"], "conflict")
        self.publish("a", in_="1h")
        self.assertEqual(self.api.post(f"{self.topic}/events", {"in": "1h"}, 429)["code"], "topic_full")
        altered = self.api.patch(self.topic, {"max_payload_bytes": 2, "retain_age": "0s"})
        self.assertEqual((altered["max_pending"], altered["retain_age"]), (1, None))
        self.api.post(f"{self.topic}/events", {"payload": "abc"}, 413)
        self.assertTrue(self.api.post(f"{self.topic}/pause")["paused"])
        self.assertFalse(self.api.post(f"{self.topic}/resume")["paused"])
        listed = next(topic for topic in self.api.get("/v1/topics")["topics"] if topic["name"] == self.name)
        self.assertEqual((listed["counters"]["published_total"], listed["counters"]["scheduled"]), (1, 1))
        self.assertEqual(self.api.delete(f"{self.topic}?confirm=other", 400)["field"], "confirm")
        self.assertEqual(self.api.delete(f"{self.topic}?confirm={self.name}")["scheduled"], 1)
        self.api.get(self.topic, 404)

    def test_publishes_show_in_the_counters_and_the_metrics(self):
        def counts():
            metrics = self.api.exchange("GET", "/metrics").body.decode()
            accepted = metrics.split('chronon_published_total{status="accepted"} ')[1].split()[0]
            return self.api.get("/v1/stats")["counters"]["published_total"], int(accepted)

        self.publish("a")
        before = counts()
        self.api.post(f"{self.topic}/batch", {"events": [{}, {}, {}]})
        self.assertEqual(counts(), (before[0] + 3, before[1] + 3))

    def test_the_cluster_is_shown(self):
        cluster = self.api.get("/v1/cluster")
        self.assertEqual({group["primary"] for group in cluster["groups"]}, {cluster["node"]})
        self.assertLessEqual({"catalog", "events"}, {group["kind"] for group in cluster["groups"]})
        self.api.post("/v1/cluster/groups/3/transfer", {"to": 1}, 204)
        self.assertEqual(self.api.put("/v1/cluster/nodes/2", {"address": "x"}, 400)["field"], "address")
