"""A clock that is a year ahead fires nothing by itself, and a cluster comes back from it."""

import json
import shutil
import time
import unittest

import launcher
import nodes
from api_client import Client
from clocks import clock_ahead
from nodes import chronon, until

TOPIC = "/v1/topics/reminders"
DAY_SECONDS = 86400
YEAR_SECONDS = 365 * DAY_SECONDS


@unittest.skipUnless(shutil.which("faketime"), "faketime is not installed")
class Clocks(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(launcher.Node(nodes.BINARY, "--http-api", id=1))
        self.node.format("--voters=1")
        self.api = Client(self.node.ports["http"])
        self.start(0)
        self.node.wait_ready()
        self.api.put(TOPIC, {"partitions": 1})
        self.publish("next-month", "30d")

    def start(self, offset):
        self.node.env |= clock_ahead(offset)
        self.node.start()

    def restart(self, offset, has_rebooted=False):
        self.node.kill()
        if has_rebooted:
            (self.node.data_dir / "clock-anchor").unlink()
        self.node.log.unlink()
        self.start(offset)
        until(lambda: "role or view changed" in self.node.log.read_text())

    def clock(self, *flags):
        shown = chronon("cluster", "clock", "--json", f"--nodes={self.node.address('requests')}", *flags)
        return json.loads(shown)["nodes"][0]

    def publish(self, id, delay):
        self.api.post(f"{TOPIC}/events", {"id": id, "in": delay}, 201)

    def consume(self):
        self.node.wait_ready()
        deliveries = self.api.post(f"{TOPIC}/groups/g/claim", {"count": 9, "wait": "30s"})["deliveries"]
        acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
        self.api.post("/v1/settlements", {"settlements": acks})
        return [delivery["id"] for delivery in deliveries]

    def test_a_jump_waits_for_an_operator_who_can_also_bring_the_time_back(self):
        self.restart(YEAR_SECONDS)
        self.node.wait_ready()
        self.assertAlmostEqual(self.clock()["held_jump_s"], YEAR_SECONDS, delta=60)
        self.publish("soon", "300ms")
        self.assertEqual(self.consume(), ["soon"])

        self.assertEqual(self.clock("--accept")["held_jump_s"], 0)
        self.assertEqual(self.consume(), ["next-month"])

        self.restart(0)
        until(lambda: self.clock()["log_ahead_s"] > YEAR_SECONDS / 2)
        self.assertEqual(self.clock("--accept")["log_ahead_s"], 0)
        self.node.wait_ready()
        self.publish("later", "30d")
        self.publish("again", "300ms")
        self.restart(0)
        self.assertEqual(self.consume(), ["again"])

    def follow_clock(self, offset):
        self.restart(offset)
        until(lambda: max(self.clock()["held_jump_s"], self.clock()["log_ahead_s"]) > 3600)
        self.clock("--accept")
        self.node.wait_ready()

    def consume_days(self, names, offset):
        """Returns the ids of the daily occurrences, up to each schedule's last one before this time."""
        day = time.strftime("%Y-%m-%d", time.gmtime(time.time() + offset - 600))
        ids = set()
        while not ids >= {f"{name}@{day}T00:00:00Z" for name in names}:
            received = self.consume()
            self.assertTrue(received, ids)
            ids.update(received)
        return ids

    def test_a_restored_schedule_repeats_no_occurrence_from_its_earlier_partition(self):
        self.api.delete(f"{TOPIC}?confirm=reminders")
        self.api.put(TOPIC, {"partitions": 4})
        names = [f"daily-{number}" for number in range(4)]
        for name in names:
            self.api.put(f"{TOPIC}/schedules/{name}", {"cron": "0 0 * * *", "key": "first"})
        self.follow_clock(3 * DAY_SECONDS)
        early = self.consume_days(names, 3 * DAY_SECONDS)
        for name in names:
            self.api.patch(f"{TOPIC}/schedules/{name}", {"key": ""})
        backup = bytes(self.api.exchange("GET", "/v1/backup").body)
        self.api.delete(f"{TOPIC}?confirm=reminders")
        self.api.post("/v1/restore", backup)

        self.follow_clock(0)
        self.follow_clock(5 * DAY_SECONDS)
        self.assertEqual(self.consume_days(names, 5 * DAY_SECONDS) & early, set())

    def test_a_long_outage_ends_without_an_operator(self):
        self.restart(YEAR_SECONDS, has_rebooted=True)
        self.assertEqual(self.consume(), ["next-month"])
