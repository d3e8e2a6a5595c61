"""Tails, replays, seeks, replacements and backups while some partitions are down, and after their return."""

import json
import subprocess
import unittest
from collections.abc import Iterator
from typing import Any

import nodes
from api_client import Client
from launcher import cluster
from nodes import Node, chronon, until

TOPIC = "/v1/topics/orders"
PARTIAL = {"chronon-allow-partial": "true"}
WHOLE = {"chronon-allow-partial": "false"}


def take_ids(tail: Iterator[Any], count: int) -> list[str]:
    return [next(tail)[2]["id"] for _ in range(count)]


class PartialOutage(unittest.TestCase):
    def setUp(self) -> None:
        members = dict(enumerate(self.enterContext(cluster(nodes.BINARY, 3, "--http-api")), 1))
        api = Client(members[1].ports["http"])
        requests = ",".join(member.address("requests") for member in members.values())
        chronon("cluster", "placement", "--replicas=1", "--replicas-per-node=4", "--nodes", requests)
        api.put(TOPIC, {"partitions": 8})
        api.put(f"{TOPIC}/groups/g", {}, 204)
        groups = api.get("/v1/placement")["groups"]
        holders = {group["group"]: int(group["voters"][0]) for group in groups}
        [survivor] = [holders[group["group"]] for group in groups if group["kind"] == "catalog"]
        places = [holders[row["group"]] for row in api.get(f"{TOPIC}/layout")["partitions"]]
        victim = min(set(places) - {survivor})
        receipts = api.post(f"{TOPIC}/batch", {"events": [{"id": str(id)} for id in range(100)]})["results"]
        partitions = sorted({row["partition"] for row in receipts})
        self.down = [id for id, place in zip(partitions, places, strict=True) if place == victim]
        self.names = ", ".join(map(str, self.down))
        # An event without a key goes by its id, so these also serve as keys.
        self.near = [row["id"] for row in receipts if row["partition"] not in self.down]
        self.far = [row["id"] for row in receipts if row["partition"] in self.down]
        self.victim = members[victim]
        self.node = members[survivor]
        self.api = Client(self.node.ports["http"])
        for id, key in ("near", self.near[0]), ("far", self.far[0]):
            api.post(f"{TOPIC}/events", {"id": id, "key": key, "in": "1h"}, 201)
        # The home of this schedule goes down, and the partition in which it runs stays up.
        api.put(f"{TOPIC}/schedules/{self.far[0]}", {"cron": "0 0 29 2 *", "key": self.near[0]})

    def command(self, *arguments: str, status: int = 0, server: str = "") -> subprocess.CompletedProcess[str]:
        line = [nodes.BINARY, *arguments, f"--server={server or self.node.address('grpc')}"]
        done = subprocess.run(line, env=nodes.ENVIRONMENT, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stderr)
        return done

    def test_calls_serve_the_partitions_that_are_up_and_name_the_others(self) -> None:
        self.victim.kill()
        until(lambda: self.api.exchange("GET", TOPIC, None, PARTIAL).status == 200)
        for check in self.check_replay, self.check_backup, self.check_seek, self.check_replace:
            with self.subTest(check.__name__):
                check()
        self.check_tails()

    def check_replay(self) -> None:
        self.assertIn("chronon-allow-partial: true", self.api.get(f"{TOPIC}/replay", 503)["detail"])
        with self.api.stream(f"{TOPIC}/replay", headers=PARTIAL) as stream:
            *events, (name, _, problem) = stream
        self.assertCountEqual([event["id"] for _, _, event in events], self.near)
        self.assertEqual(name, "problem")
        self.assertIn(self.names, problem["detail"])
        done = self.command("replay", "orders", "--count=3", status=1)
        self.assertEqual(len(done.stdout.splitlines()), 3)
        self.assertIn(self.names, done.stderr)

    def check_backup(self) -> None:
        file = str(self.node.folder / "backup")
        self.assertRegex(self.command("cluster", "backup", file, status=1).stderr, f"{self.names}.*--partial")
        download = self.api.exchange("GET", "/v1/backup", None, PARTIAL)
        self.assertEqual(download.headers["chronon-unavailable-partitions"], self.names)

        warning = f"the backup is partial.*{self.names} of topic orders"
        self.assertRegex(self.command("cluster", "backup", file, "--partial", status=5).stdout, warning)
        contents = json.loads(chronon("cluster", "backup", "--verify", file, "--json"))
        self.assertEqual(contents["partitions_left_out"], {"orders": self.down})
        target = Node(self.addCleanup)
        self.assertRegex(
            self.command("cluster", "restore", file, status=5, server=target.grpc).stderr, warning
        )
        with target.api.stream(f"{TOPIC}/replay") as stream:
            self.assertCountEqual([event["id"] for name, _, event in stream if name is None], self.near)
        self.assertEqual(target.api.get(f"{TOPIC}/events/near")["state"], "scheduled")
        self.assertEqual(target.api.get(f"{TOPIC}/schedules/{self.far[0]}")["key"], self.near[0])

    def check_seek(self) -> None:
        group = f"{TOPIC}/groups/g"
        self.assertIn(self.names, self.api.post(f"{group}/seek", {"to": "latest"}, 503)["detail"])
        self.assertEqual(self.api.call("GET", group, headers=PARTIAL)["lag"], len(self.near))
        sought = self.api.post(f"{group}/seek", {"to": "latest"}, 200, PARTIAL)
        self.assertEqual(sought["unavailable_partitions"], self.down)
        self.assertEqual(self.api.call("GET", group, headers=PARTIAL)["lag"], 0)
        done = self.command("consumers", "seek", "orders", "g", "--to=beginning", "--partial")
        self.assertIn(self.names, done.stdout)
        self.assertEqual(self.api.call("GET", group, headers=PARTIAL)["lag"], len(self.near))

    def check_replace(self) -> None:
        event = {"key": self.near[0], "in": "2h"}
        self.api.put(f"{TOPIC}/events/near", event, 503, WHOLE)
        receipt = self.api.send("PUT", f"{TOPIC}/events/near", event).json
        self.assertEqual((receipt["replaced"], receipt["unavailable_partitions"]), (1, self.down))
        self.assertIn("stored nothing", self.api.put(f"{TOPIC}/events/far", event, 503)["detail"])
        flags = ["--id=fresh", f"--key={self.near[0]}", "--in=1h", "--replace", "--partial"]
        self.assertIn(self.names, self.command("publish", "orders", "text", *flags).stderr)
        self.assertEqual(self.api.get(f"{TOPIC}/events/fresh")["state"], "scheduled")

    def check_tails(self) -> None:
        self.api.call("GET", f"{TOPIC}/tail?from=earliest", None, 503, WHOLE)
        from_start = self.enterContext(self.api.stream(f"{TOPIC}/tail?from=earliest"))
        from_now = self.enterContext(self.api.stream(f"{TOPIC}/tail"))
        for tail in from_start, from_now:
            self.assertEqual(next(tail), ("outage", None, {"unavailable_partitions": self.down}))
        self.api.post(f"{TOPIC}/events", {"id": "during", "key": self.near[0]}, 201)
        self.assertCountEqual(take_ids(from_start, len(self.near) + 1), [*self.near, "during"])
        self.assertEqual(take_ids(from_now, 1), ["during"])

        self.victim.start()
        event = {"id": "after", "key": self.far[0]}
        until(lambda: self.api.exchange("POST", f"{TOPIC}/events", event).status in (200, 201))
        for tail, owed in (from_start, [*self.far, "after"]), (from_now, ["after"]):
            ids: list[str] = []
            down = self.down
            # The consensus groups of the node return one by one.
            while down or len(ids) < len(owed):
                name, _, data = next(tail)
                if name == "outage":
                    down = data["unavailable_partitions"]
                else:
                    ids.append(data["id"])
            self.assertCountEqual(ids, owed)
