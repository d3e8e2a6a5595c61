"""Quotas cover partitions, dedicated groups, schedules and backfills."""

import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from itertools import pairwise

from api_client import Client
from nodes import Node, chronon, until


class Quotas(unittest.TestCase):
    def start(self, *, dev: bool = True) -> None:
        self.node = Node(self.addCleanup, "--kafka=off", "--http-api", dev=dev)
        self.admin = self.node.api.using(self.node.api.post("/v1/auth/enable", None, 201)["token"])

    def tenant(self, name: str, **quota: int) -> Client:
        identity = {"rights": [{"action": "manage", "topics": f"{name}.*"}], "quota": quota}
        self.admin.put(f"/v1/identities/{name}", identity, 204)
        return self.admin.using(self.admin.post("/v1/tokens", {"identity": name}, 201)["token"])

    def fired(self, topic: str) -> int:
        return int(self.admin.get(f"/v1/topics/{topic}")["counters"]["due_total"])

    def test_no_way_to_add_partitions_passes_their_quota(self) -> None:
        self.start()
        tenant = self.tenant("a", partitions=3)
        self.assertEqual(tenant.get("/v1/me")["identity"]["quota"]["partitions"], 3)
        tenant.put("/v1/topics/a.t", {"partitions": 1})

        def create(number: int) -> int:
            return int(tenant.exchange("PUT", f"/v1/topics/a.{number}", {"partitions": 1}).status)

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(create, range(8))).count(200), 2)
        for path, body in [("a.t/split", {}), ("a.new/events", {"id": "e"}), ("a.new/groups/g/claim", {})]:
            self.assertIn("is 3 partitions", tenant.post(f"/v1/topics/{path}", body, 400)["detail"])
        tenant.delete("/v1/topics/a.t?confirm=a.t")
        tenant.put("/v1/topics/a.next", {"partitions": 1})

        self.tenant("a", partitions=1)
        tenant.put("/v1/topics/a.next", {"partitions": 1})
        tenant.post("/v1/topics/a.next/events", {"id": "e"}, 201)

    def test_a_split_founds_groups_only_within_a_quota(self) -> None:
        self.start(dev=False)
        self.admin.patch("/v1/placement", {"replicas": 1, "replicas_per_node": 7}, 204)
        until(lambda: self.admin.get("/v1/placement")["settled"])
        dedicated = {"partitions": 1, "dedicated": True}
        self.admin.put("/v1/topics/a.t", dedicated)
        tenant = self.tenant("a")
        tenant.put("/v1/topics/a.u", dedicated, 403)
        tenant.post("/v1/topics/a.t/split", {}, 403)

        flags = [f"--server={self.node.grpc}", f"--token={self.admin.token}"]
        chronon("identity", "set", "a", "--manage=a.*", "--dedicated-groups=2", *flags)
        chronon("token", "create", "b", "--manage=b.*", "--partitions=5", *flags)
        self.assertRegex(chronon("identity", "list", *flags), "(?s)2 dedicated groups.*5 partitions")
        tenant.post("/v1/topics/a.t/split", {})
        self.assertIn("is 2 dedicated groups", tenant.put("/v1/topics/a.u", dedicated, 400)["detail"])

    def test_a_quota_delays_occurrences_and_skips_none(self) -> None:
        self.start()
        tenant = self.tenant("a", bytes=1)
        schedule = {"every": "100ms", "count": 8, "payload": "x" * 1000}
        tenant.put("/v1/topics/a.held/schedules/s", schedule)
        self.admin.put("/v1/topics/a.free/schedules/s", schedule)
        until(lambda: self.fired("a.free") == 8 and self.fired("a.held") > 0)
        self.admin.put("/v1/topics/a.held/schedules/s", {**schedule, "payload": "edited"})
        time.sleep(0.5)
        self.assertEqual(self.fired("a.held"), 1)

        self.tenant("a")
        until(lambda: self.fired("a.held") == 8)
        with tenant.stream("/v1/topics/a.held/replay") as stream:
            instants = [datetime.fromisoformat(data["id"][2:]) for kind, _, data in stream if kind is None]
        gaps = [later - earlier for earlier, later in pairwise(instants)]
        self.assertEqual(gaps, [timedelta(milliseconds=100)] * 7)

    def test_a_backfill_past_a_limit_publishes_nothing(self) -> None:
        self.start()
        tenant = self.tenant("a", pending=5)
        path = "/v1/topics/a.t/schedules/s"
        tenant.put(path, {"every": "1h", "start": "2100-01-01T00:00:00Z", "payload": "x" * 1000})

        def backfill(caller: Client, end: str, status: int) -> str:
            period = {"from": "2020-01-01T00:00:00Z", "to": f"{end}:00:00Z"}
            return str(caller.post(f"{path}/backfill", period, status).get("detail"))

        self.assertIn("10000", backfill(self.admin, "2022-01-01T00", 400))
        self.assertIn("end it at 2020-01-01T04:00:00Z", backfill(tenant, "2020-01-01T05", 400))
        self.assertEqual(self.fired("a.t"), 0)
        backfill(tenant, "2020-01-01T04", 200)
        self.assertEqual(self.fired("a.t"), 5)

        self.tenant("a", bytes=1)
        backfill(tenant, "2020-01-01T00", 200)
        backfill(tenant, "2020-01-01T00", 429)

    def test_the_schedules_of_one_owner_take_turns(self) -> None:
        self.start()
        tenant = self.tenant("a", bytes=2000)
        tenant.put("/v1/topics/a.t", {"partitions": 1})
        for name in ("first", "second"):
            tenant.put(f"/v1/topics/a.t/schedules/{name}", {"every": "100ms", "payload": "x" * 1000})
            until(lambda: self.fired("a.t") > 2)
        until(lambda: "second@" in str(tenant.get("/v1/topics/a.t/events?state=ready")))

    def test_a_generous_quota_leaves_occurrences_planned_ahead(self) -> None:
        self.start()
        tenant = self.tenant("a", bytes=1_000_000, pending=1000)
        tenant.put("/v1/topics/a.t/schedules/s", {"every": "1h"})
        until(lambda: "s@" in str(tenant.get("/v1/topics/a.t/events?state=scheduled")))
