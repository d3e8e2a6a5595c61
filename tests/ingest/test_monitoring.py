"""Probes and metrics of real nodes: under placement, in outages, and with a token."""

import signal
import unittest

import launcher
import nodes
from api_client import Client
from nodes import WAIT_SECONDS_MAX, until

PROBES = ("/livez", "/health", "/readyz", "/health/ready", "/health/deep")


def status(api: Client, path: str) -> int:
    return api.exchange("GET", path).status


def maxima(apis: list[Client], name: str) -> dict[str, int]:
    """Returns the maximum over the nodes of each series of a metric, by its labels."""
    values: dict[str, int] = {}
    for api in apis:
        for line in api.exchange("GET", "/metrics").body.decode().splitlines():
            if line.startswith(f"{name}{{"):
                labels, value = line.removeprefix(name).split()
                values[labels] = max(values.get(labels, 0), int(value))
    return values


def reader(admin: Client, name: str, topics: str) -> Client:
    request = {"identity": name, "rights": [{"action": "read", "topics": topics}]}
    return admin.using(admin.post("/v1/tokens", request, 201)["token"])


class Outages(unittest.TestCase):
    def start_pair(self, *flags: str) -> tuple[list[launcher.Node], list[Client]]:
        pair = [self.enterContext(launcher.Node(nodes.BINARY, id=id)) for id in (1, 2)]
        groups = [f"--consensus-group={group}" for group in ("0:catalog", "1:events", "2:events", "3:events")]
        for node in pair:
            node.format("--voters=1,2", *groups)
            node.flags = (launcher.peers_flag(enumerate(pair, 1)), "--http-api", *flags)
            node.start()
        for node in pair:
            node.wait_ready()
        return pair, [Client(node.ports["http"]) for node in pair]

    def test_placed_nodes_give_true_totals_and_report_a_group_that_is_down(self) -> None:
        pair, apis = self.start_pair()
        apis[0].patch("/v1/placement", {"replicas": 1, "replicas_per_node": 2}, 204)
        until(lambda: apis[0].exchange("GET", "/v1/placement").json.get("settled"), seconds=WAIT_SECONDS_MAX)
        apis[0].put("/v1/topics/jobs", {"partitions": 3})
        apis[0].post("/v1/topics/jobs/batch", {"events": [{"in": "1h"}] * 90})
        until(lambda: sum(maxima(apis, "chronon_topic_scheduled_events").values()) == 90)
        until(lambda: set(maxima(apis, "chronon_group_has_leader").values()) == {1})

        groups = apis[0].get("/v1/placement")["groups"]
        expected = {f'{{group="{group["group"]}"}}': int(group["voters"] == ["1"]) for group in groups}
        self.assertEqual(set(expected.values()), {0, 1})
        pair[1].kill()
        until(lambda: maxima(apis[:1], "chronon_group_has_leader") == expected)
        until(lambda: status(apis[0], "/readyz") == 200)

    def test_access_control_covers_the_metrics_and_has_a_right_for_them_alone(self) -> None:
        api = nodes.Node(self.addCleanup).api
        api.put("/v1/topics/payroll", {})
        self.assertEqual(status(api, "/metrics"), 200)
        admin = api.using(api.post("/v1/auth/enable", None, 201)["token"])
        request = {"identity": "prometheus", "rights": [{"action": "monitor", "topics": "*"}]}
        scraper = admin.using(admin.post("/v1/tokens", request, 201)["token"])
        for path in ("/metrics", "/status"):
            self.assertEqual([status(caller, path) for caller in (api, scraper)], [401, 200])
        self.assertEqual(scraper.get("/v1/topics")["topics"], [])
        self.assertEqual(status(scraper, "/v1/topics/payroll/events/any"), 403)

    def test_metrics_need_the_right_to_read_all_topics_even_without_a_quorum(self) -> None:
        pair, (api, _) = self.start_pair("--metrics-auth")
        until(lambda: status(api, "/metrics") == 403)
        self.assertIn("chronon auth enable", api.exchange("GET", "/status").json["detail"])
        admin = api.using(api.post("/v1/auth/enable", None, 201)["token"])
        scraper = reader(admin, "prometheus", "*")
        callers = [api, api.using("wrong"), reader(admin, "tenant", "shop.*"), scraper, admin]
        for path in ("/metrics", "/status"):
            self.assertEqual([status(caller, path) for caller in callers], [401, 401, 403, 200, 200])
        until(lambda: all(status(api, path) == 200 for path in PROBES))

        # A node that hangs keeps its links.
        pair[1].process.send_signal(signal.SIGSTOP)
        until(lambda: set(maxima([scraper], "chronon_group_has_leader").values()) == {0})
        until(lambda: status(api, "/readyz") == 503)
        pair[1].kill()
        # Calls fail once the node's copy of the rules is too old.
        until(lambda: status(admin, "/v1/cluster") == 503, seconds=WAIT_SECONDS_MAX, pause=1)
        self.assertEqual([status(caller, "/metrics") for caller in (api, scraper)], [401, 200])
