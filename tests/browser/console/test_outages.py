"""An outage never looks like health. Each test kills real nodes of a cluster of three."""

import re

import launcher
import nodes
from api_client import Client
from harness import ConsoleTest
from nodes import chronon, until
from playwright.sync_api import expect

TOPIC = "/v1/topics/orders"


class ClusterTest(ConsoleTest):
    def start_node(self) -> launcher.Node:
        self.members = dict(enumerate(self.enterContext(launcher.cluster(nodes.BINARY, 3, "--http-api")), 1))
        return self.members[1]


class PartialOutage(ClusterTest):
    def start_node(self) -> launcher.Node:
        """Gives each consensus group one replica, and returns the node of the catalog."""
        api = Client(super().start_node().ports["http"])
        requests = ",".join(member.address("requests") for member in self.members.values())
        chronon("cluster", "placement", "--replicas=1", "--replicas-per-node=4", "--nodes", requests)
        api.put(TOPIC, {"partitions": 8})
        groups = api.get("/v1/placement")["groups"]
        holders = {group["group"]: int(group["voters"][0]) for group in groups}
        [survivor] = [holders[group["group"]] for group in groups if group["kind"] == "catalog"]
        places = [holders[row["group"]] for row in api.get(f"{TOPIC}/layout")["partitions"]]
        self.victim = min(set(places) - {survivor})
        partitions = zip(api.get(TOPIC)["partitions"], places, strict=True)
        self.down = [partition for partition, place in partitions if place == self.victim]
        return self.members[survivor]

    def test_partial_answers_are_marked_and_a_pause_can_be_repeated(self) -> None:
        events = [{"id": f"e{n}", "key": f"k{n}", "in": "1h"} for n in range(60)]
        receipts = self.api.post(f"{TOPIC}/batch", {"events": events})["results"]
        hidden = [event for event, row in zip(events, receipts, strict=True) if row["partition"] in self.down]
        self.dead_letters("orders", "mailer", ["lost"], key=hidden[0]["key"])
        self.members[self.victim].kill()
        partial = {"chronon-allow-partial": "true"}
        until(lambda: self.api.exchange("GET", TOPIC, None, partial).status == 200)

        self.expected_failures = ["503"]
        for page, parameters, text, falsehood in (
            ("dead-letters", {}, "≥ 0 dead letters", "No dead letters"),
            ("search", {"id": hidden[0]["id"]}, "those that are unavailable may", "No event has this id"),
            ("timeline", {}, f"≥ {len(events) - len(hidden)} events", "Nothing is scheduled"),
            ("schedules", {}, "≥ 0 schedules", "No schedules"),
            ("", {}, f"Node {self.victim} does not report", "healthy"),
            ("topic", {"topic": "orders"}, f"Scheduled≥ {len(events) - len(hidden)}", "No consumer groups"),
        ):
            with self.subTest(page):
                self.open(page, **parameters)
                self.shows(text, "This page is partial", str(self.down[0]))
                expect(self.main).not_to_contain_text(falsehood)
                expect(self.page.locator(".topbar .badge")).to_have_text("Partial data")

        self.field("Due from").fill("2020-01-01")
        self.button("Cancel matching").click()
        expect(self.toasts()).to_contain_text("partitions do not answer")
        self.button("Pause topic").click()
        expect(self.toasts()).to_contain_text("The outcome is unknown")
        expect(self.page.locator("h1")).to_contain_text("Paused")
        expect(self.page.locator(":focus")).to_have_text("Pause topic")
        expect(self.button("Resume topic")).to_be_visible()

        self.members[self.victim].start()
        expect(self.page.locator(".topbar .badge")).to_have_text("Live")
        self.button("Pause topic").click()
        expect(self.toasts()).to_contain_text("Paused orders")
        expect(self.button("Pause topic")).to_have_count(0)
        expect(self.main).not_to_contain_text("≥")


class LostQuorum(ClusterTest):
    def test_under_access_control_the_nodes_that_are_down_are_named(self) -> None:
        self.api.put(TOPIC, {})
        token = self.api.send("POST", "/v1/auth/enable").json["token"]
        self.expected_failures = ["401", "503"]
        self.open("publish", topic="orders")
        self.log_in(token)
        expect(self.field("Topic")).to_have_value("orders")
        for node in (2, 3):
            self.members[node].kill()
        self.button("Publish event").click()
        expect(self.page.locator("#problem")).to_contain_text(re.compile("may or may not be stored.*its id"))

        # The node accepts calls for 10 s after it has last read the access rules.
        self.open("cluster")
        self.shows("This is only what node 1 sees")
        self.check_cluster_page()
        self.page.evaluate("sessionStorage.clear()")
        self.page.reload()
        self.log_in(token)
        self.check_cluster_page()

        self.expected_failures.append("net::ERR_")
        self.node.kill()
        self.shows("The node is unreachable")
        expect(self.main.locator(".badge")).to_have_count(0)

    def check_cluster_page(self) -> None:
        self.shows("The cluster is failing", "Node 2 does not report", "Node 3 does not report")
        expect(self.main.locator(".nodes .badge")).to_have_text(["Up", "Silent", "Silent"])
        expect(self.main).not_to_contain_text("unreachable")
