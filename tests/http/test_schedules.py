"""Recurring schedules lose no occurrence to an edit, a backlog, a full topic or a restore."""

import os
import re
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from itertools import pairwise

from nodes import Node, SharedNodeTest, until
from waiting import slowdown


def fired(api, topic):
    return api.get(f"/v1/topics/{topic}")["counters"]["due_total"]


def missed(api):
    metrics = api.exchange("GET", "/metrics").body.decode()
    return int(re.search(r'occurrences_skipped_total\{reason="missed"\} (\d+)', metrics)[1])


def daily_in_12_hours():
    return f"0 {(time.gmtime().tm_hour + 12) % 24} * * *"


def declare_many(api, topic, count, body):
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda n: api.put(f"/v1/topics/{topic}/schedules/s{n}", body), range(count)))


class Keys(SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.api.put(self.topic, {"partitions": 3})
        self.places = {key: self.publish(key, key=key)["partition"] for key in "abcdefgh"}
        # One key of each partition.
        self.keys = list({partition: key for key, partition in self.places.items()}.values())
        self.assertEqual(len(self.keys), 3)
        self.path = f"{self.topic}/schedules/s"

    def occurrences(self):
        """Returns the ids of those that have fired, and checks that each is in the partition of its key."""
        with self.api.stream(f"{self.topic}/replay") as stream:
            events = [data for kind, _, data in stream if kind is None and "@" in data["id"]]
        for event in events:
            # A restored topic has another number, and so other partition ids.
            self.assertEqual(event["partition"] % 1000, self.places[event["key"]] % 1000, event)
        return sorted(event["id"] for event in events)

    def names(self):
        return [schedule["name"] for schedule in self.api.get(f"{self.topic}/schedules")["schedules"]]

    def test_changes_of_the_key_lose_and_double_no_occurrence(self):
        self.api.put(self.path, {"every": "100ms", "count": 30, "jitter": "50ms", "key": self.keys[0]})
        end = time.monotonic() + 3

        def change_keys(turn):
            while time.monotonic() < end:
                turn += 1
                self.assertIn(
                    self.api.send("PATCH", self.path, {"key": self.keys[turn % 3]}).status, (200, 503)
                )
                self.assertEqual(self.names(), ["s"])
                time.sleep(0.05)

        with ThreadPoolExecutor() as pool:
            list(pool.map(change_keys, range(2)))
        until(lambda: len(set(self.occurrences())) == 30)
        self.assertEqual(len(self.occurrences()), 30)

    def test_a_backup_amid_changes_of_the_key_has_the_schedule_and_each_occurrence_once(self):
        self.api.put(self.path, {"every": "100ms", "count": 15, "catch_up": "all", "key": self.keys[0]})

        def change_keys():
            for turn in range(1, 13):
                self.api.patch(self.path, {"key": self.keys[turn % 3]})

        files = []
        with ThreadPoolExecutor() as pool:
            changes = pool.submit(change_keys)
            while len(files) < 6:
                files.append(self.api.exchange("GET", f"/v1/backup?topic={self.name}").body)
            changes.result()

        self.api = Node(self.addCleanup).api
        for file in files:
            self.api.post("/v1/restore", file)
            self.assertEqual(self.names(), ["s"])
            until(lambda: len(set(self.occurrences())) == 15)
            self.assertEqual(len(self.occurrences()), 15)
            self.api.delete(f"{self.topic}?confirm={self.name}")

    def test_concurrent_declarations_with_different_keys_make_one_schedule(self):
        with ThreadPoolExecutor() as pool:
            list(
                pool.map(
                    lambda key: self.api.put(self.path, {"cron": daily_in_12_hours(), "key": key}), self.keys
                )
            )
        self.assertEqual(self.names(), ["s"])
        until(lambda: self.api.get(self.topic)["counters"]["scheduled"] == 16)
        self.api.delete(self.path, 204)
        self.assertEqual((self.names(), self.api.get(self.topic)["counters"]["scheduled"]), ([], 0))

    def test_a_pause_and_the_ids_of_a_backfill_outlast_changes_of_the_key(self):
        self.api.put(self.path, {"cron": "0 0 1 1 *", "key": self.keys[0]})
        self.api.post(f"{self.path}/pause")
        for count, key in enumerate(self.keys, start=1):
            self.api.patch(self.path, {"key": key})
            shown = self.api.get(self.path)
            self.assertEqual((shown["key"], shown["paused"]), (key, True))
            self.api.post(
                f"{self.path}/backfill", {"from": "2000-06-01T00:00:00Z", "to": f"200{count}-06-01T00:00:00Z"}
            )
            self.assertEqual(len(self.occurrences()), count)
        self.api.post(f"{self.path}/resume")
        until(lambda: self.api.get(self.topic)["counters"]["scheduled"] == 16)


class Backfills(unittest.TestCase):
    def test_a_period_whose_ids_may_be_forgotten_needs_consent(self):
        api = Node(self.addCleanup).api
        path = "/v1/topics/t/schedules/s"
        api.put("/v1/topics/t", {"dedup_window": "3d"})
        api.put(path, {"cron": "@daily"})
        now = datetime.fromisoformat(api.post("/v1/dev/clock", {"advance": "5d"})["time"])

        def last(days):
            return {"from": (now - timedelta(days=days)).isoformat(), "to": now.isoformat()}

        self.assertEqual(api.post(f"{path}/backfill", last(2)), {"accepted": 0, "duplicates": 2})
        self.assertIn("allow_repeats", api.post(f"{path}/backfill", last(9), 400)["detail"])
        self.assertEqual(fired(api, "t"), 5)
        done = api.post(f"{path}/backfill", last(9) | {"allow_repeats": True})
        self.assertEqual(done["accepted"] + done["duplicates"], 9)

    def test_a_new_interval_is_backfilled_at_the_times_that_follow_from_its_start(self):
        api = Node(self.addCleanup).api
        path = "/v1/topics/t/schedules/s"
        api.put(path, {"every": "1w", "start": "2099-01-05T09:00Z"})
        self.assertEqual(api.patch(path, {"end": "2100-01-01Z"})["next"][0], "2099-01-05T09:00:00.000Z")
        api.post(f"{path}/backfill", {"from": "2020-01-01Z", "to": "2020-01-08Z"})
        api.get("/v1/topics/t/events/s@2020-01-06T09:00:00Z")


class Edits(SharedNodeTest):
    def test_a_schedule_reads_back_and_a_patch_keeps_what_it_leaves_out(self):
        path = f"{self.topic}/schedules/s"
        fields = {"zone": "Asia/Tokyo", "payload": {"n": 1}, "key": "k", "ttl": "1h", "catch_up": "skip"}
        self.api.put(path, {"cron": "0 9 * * *", "meta": {"a": "1"}, "grace": "5s", **fields})
        self.api.patch(path, {"cron": "0 10 * * *", "meta": {"b": "2"}})
        shown = self.api.get(path)
        self.assertEqual({name: shown[name] for name in fields}, fields)
        self.assertEqual(
            (shown["cron"], shown["meta"]), ("0 10 * * *", {"b": "2", "content-type": "application/json"})
        )
        self.api.patch(path, {"payload": "12", "catch_up": "all"})
        shown = self.api.get(path)
        self.assertEqual((shown["payload"], shown["meta"], shown["grace"]), ("12", {"b": "2"}, None))
        self.api.patch(f"{self.topic}/schedules/absent", {"payload": "x"}, 404)

    def test_continuous_edits_lose_and_double_no_occurrence(self):
        policies = ["all", "latest", "skip"]
        for policy in policies:
            body = {"every": "100ms", "count": 20, "jitter": "50ms", "catch_up": policy}
            self.api.put(f"{self.topic}/schedules/{policy}", body)
        for policy in policies:
            self.api.put(f"{self.topic}-open/schedules/{policy}", {"every": "100ms", "catch_up": policy})
        end = time.monotonic() + 2
        while time.monotonic() < end:
            for policy in policies:
                for topic in self.topic, f"{self.topic}-open":
                    self.api.patch(f"{topic}/schedules/{policy}", {"payload": time.monotonic()})
        for policy in policies:
            self.api.post(f"{self.topic}-open/schedules/{policy}/pause")
        until(lambda: fired(self.api, self.name) >= 60)
        self.assertEqual(fired(self.api, self.name), 60)
        events = self.api.post(f"{self.topic}-open/groups/g/claim", {"count": 1000})["deliveries"]
        for policy in policies:
            dues = sorted(
                datetime.fromisoformat(event["due"]) for event in events if event["id"].startswith(policy)
            )
            self.assertEqual(
                {later - earlier for earlier, later in pairwise(dues)}, {timedelta(milliseconds=100)}
            )

    def test_a_full_topic_holds_up_no_schedule(self):
        self.api.put(self.topic, {"max_pending": 1})
        declare_many(self.api, self.name, 200, {"cron": daily_in_12_hours()})
        for topic in self.topic, f"{self.topic}-other":
            self.api.put(f"{topic}/schedules/tick", {"every": "100ms", "count": 5})
        until(lambda: fired(self.api, self.name) == fired(self.api, f"{self.name}-other") == 5)


class Backlogs(unittest.TestCase):
    def test_all_schedules_of_one_instant_fire(self):
        count = int(os.environ.get("SCHEDULES", "400"))
        api = Node(self.addCleanup).api
        api.put("/v1/topics/t", {"partitions": 1 + count // 800})
        # A node that stalls for longer than the grace may skip.
        grace = f"{5 * slowdown()}s"
        declare_many(api, "t", count, {"cron": daily_in_12_hours(), "catch_up": "skip", "grace": grace})
        due = datetime.fromisoformat(api.get("/v1/topics/t/schedules/s0")["next"][0])
        api.post("/v1/dev/clock", {"advance": "1h"})
        api.post("/v1/dev/clock", {"advance": f"{int(due.timestamp() - time.time()) - 3602}s"})
        for step in range(400, count + 1, 400):
            until(lambda step=step: fired(api, "t") >= step or missed(api), pause=0.25)
        self.assertEqual((fired(api, "t"), missed(api)), (count, 0))

    def test_a_restored_schedule_catches_up_by_its_policy(self):
        source, target = Node(self.addCleanup), Node(self.addCleanup)
        topics = {"all": 40, "latest": 2, "skip": 1, "paused": 0}
        for topic in topics:
            policy = topic if topic in ("latest", "skip") else "all"
            source.api.put(
                f"/v1/topics/{topic}/schedules/s", {"cron": daily_in_12_hours(), "catch_up": policy}
            )
        source.api.post("/v1/topics/paused/schedules/s/pause")
        source.api.post("/v1/dev/clock", {"advance": "1d"})
        source.api.put("/v1/topics/unfired/schedules/s", {"cron": daily_in_12_hours(), "catch_up": "latest"})
        target.api.post("/v1/dev/clock", {"advance": "40d"})
        restored = target.api.post("/v1/restore", source.api.exchange("GET", "/v1/backup").body)
        self.assertNotIn("warning", restored)
        topics["unfired"] = 1
        until(lambda: {topic: fired(target.api, topic) for topic in topics} == topics)
        until(lambda: missed(target.api) == 38 + 39 + 38)
        until(lambda: target.log.read_text().count("skipped missed occurrences") == 3)

    def test_an_edit_keeps_an_occurrence_that_was_postponed(self):
        api = Node(self.addCleanup).api
        first = api.put("/v1/topics/t/schedules/s", {"cron": daily_in_12_hours()})["next"][0]
        event = f"/v1/topics/t/events/s@{first.replace('.000', '')}"
        until(lambda: api.send("GET", event).status == 200)
        api.patch(event, {"in": "20h"})
        api.post("/v1/dev/clock", {"advance": "15h"})
        api.patch("/v1/topics/t/schedules/s", {"payload": "new"})
        self.assertEqual(api.get(event)["state"], "scheduled")

    def test_a_new_rule_or_jitter_keeps_an_occurrence_that_waits_for_its_jitter(self):
        api = Node(self.addCleanup).api
        changes = {"rule": {"cron": "0 0 29 2 *"}, "jitter": {"jitter": "0s"}}
        for topic in changes:
            declare_many(api, topic, 5, {"cron": daily_in_12_hours(), "catch_up": "skip", "jitter": "10h"})
        api.post("/v1/dev/clock", {"advance": "13h"})
        for topic, change in changes.items():
            for number in range(5):
                api.patch(f"/v1/topics/{topic}/schedules/s{number}", change)
        self.assertEqual([fired(api, topic) for topic in changes], [5, 5])
