"""The command line and the HTTP API change members by the same rules."""

import subprocess
import unittest

import launcher
import nodes
from api_client import Client
from ports import HOST, reserve_port


class Membership(unittest.TestCase):
    def setUp(self) -> None:
        (self.node,) = self.enterContext(launcher.cluster(nodes.BINARY, 1, "--http-api"))
        self.api = Client(self.node.ports["http"])

    def command(self, words: str) -> subprocess.CompletedProcess[str]:
        command = [nodes.BINARY, "cluster", *words.split(), "--nodes", self.node.address("requests")]
        return subprocess.run(
            command, env=launcher.ENVIRONMENT, capture_output=True, text=True, timeout=120, check=False
        )

    def assert_members(self, expected: dict[str, bool]) -> None:
        """Waits until each group has exactly these nodes. True stands for a voter."""

        def agrees() -> bool:
            groups = self.api.get("/v1/cluster")["groups"]
            votes = [{member["node"]: member["votes"] for member in group["members"]} for group in groups]
            return bool(votes) and votes == [expected] * len(votes)

        nodes.until(agrees, f"the members are {expected}")

    def test_removing_an_unknown_node_changes_nothing_and_each_interface_keeps_its_status(self) -> None:
        removal = self.command("remove 99")
        self.assertEqual(removal.returncode, 0, removal.stderr)
        self.assertIn("no change was needed", removal.stdout)
        self.assertIn("member of no group", self.api.delete("/v1/cluster/nodes/99", 404)["detail"])
        self.assert_members({"1": True})

    def test_a_learner_is_not_replaced(self) -> None:
        self.api.put("/v1/cluster/nodes/2", {"address": f"{HOST}:{reserve_port()}", "learner": True})
        self.assert_members({"1": True, "2": False})
        address = f"{HOST}:{reserve_port()}"
        for successor in (3, 1):
            with self.subTest(interface="command line", successor=successor):
                replacement = self.command(f"replace 2 --by {successor} --address {address}")
                self.assertEqual(replacement.returncode, 1, replacement.stdout)
                self.assertIn("node 2 is not a voter", replacement.stderr)
            with self.subTest(interface="HTTP", successor=successor):
                body = {"address": address, "replaces": "2"}
                problem = self.api.put(f"/v1/cluster/nodes/{successor}", body, 400)
                self.assertIn("node 2 is not a voter", problem["detail"])
        self.assert_members({"1": True, "2": False})

    def test_an_address_may_have_a_host_name(self) -> None:
        addition = self.command(f"add 2 --learner --address localhost:{reserve_port()}")
        self.assertEqual(addition.returncode, 0, addition.stderr)
        self.api.put("/v1/cluster/nodes/3", {"address": f"localhost:{reserve_port()}", "learner": True})
        self.assert_members({"1": True, "2": False, "3": False})
