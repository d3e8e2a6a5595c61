"""Runs the guide to self-managed clusters as it is printed, and the mistakes of its readers."""

import json
import re
import ssl
import time
import unittest
from pathlib import Path

from machines import Machine, only_in_full
from waiting import until

GUIDE = (Path(__file__).resolve().parents[2] / "docs/operations/cluster.md").read_text()
SERVE = "chronon serve --data-dir /var/lib/chronon"


def serve(machine, command):
    """Starts a node, and returns the join token that it has written, if any."""
    machine.start(["sh", "-c", f"exec {command}"])
    assert "chronon-join_" not in machine.await_log(" serving "), "the log has a secret"
    file = machine.data_dir / "managed/join.token"
    return file.read_text().strip() if file.exists() else None


class Guide(unittest.TestCase):
    def setUp(self):
        self.machines = {number: Machine(self, number) for number in (1, 2, 3, 4)}
        self.first = self.machines[1]

    def follow(self, heading):
        section = GUIDE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
        blocks = re.findall(r"```bash\n# On (.*?)\n(.*?)```", section, re.DOTALL)
        self.assertTrue(blocks)
        for place, commands in blocks:
            for number in re.findall(r"\d", place):
                machine = self.machines[int(number)]
                if not commands.startswith("chronon serve"):
                    machine.run(commands)
                elif token := serve(machine, commands):
                    self.hand_out(token)

    def hand_out(self, token):
        for machine in self.machines.values():
            machine.env["TOKEN"] = token
            machine.run('echo "$TOKEN" > ~/join.token')

    def assert_delivers(self, number):
        context = json.loads(self.first.run("chronon context list --json"))[0]["name"]
        flags = f"--context {context} --server {self.machines[number].address}:9000 --timeout 60s"
        received = self.first.run(f"chronon subscribe orders --group g{number} --count 1 {flags}")
        self.assertIn("a thousand screws", received)

    def test_a_port_beyond_loopback_serves_other_machines_only_with_protection(self):
        node, other = self.first, self.machines[2]
        dev = f"{SERVE} --dev --grpc 0.0.0.0:9000"
        self.assertIn("--insecure=grpc", node.attempt(dev).stderr)
        tls = f"{node.root}/tls"
        node.run(f"chronon tls init --dir {tls} --node 1=10.0.0.1")
        serve(node, f"{dev} --grpc-certificate {tls}/node-1.pem --grpc-key {tls}/node-1.key")
        ask = f"chronon topic list --server 10.0.0.1:9000 --tls-ca {tls}/ca.pem"
        self.assertIn("only with access control", other.attempt(ask).stderr)
        token = node.run(f"chronon auth enable --server 127.0.0.1:9000 --tls-ca {tls}/ca.pem | tail -1")
        other.run(f"{ask} --token {token.strip()}")

    def test_three_commands_make_a_protected_cluster_and_a_fourth_adds_a_node(self):
        self.follow("Start")
        self.follow("Add a node")
        authority = self.first.data_dir / "managed/ca.pem"
        for machine in self.machines.values():
            until(lambda machine=machine: machine.https_status("/readyz", authority) == 200, seconds=60)
            for path in ("/v1/topics", "/metrics"):
                self.assertEqual(machine.https_status(path, authority), 401, path)
            self.assertNotIn("unprotected", machine.log.read_text())
        for command in ("topic list --server 10.0.0.4:9000", "cluster plan --nodes 10.0.0.4:9100"):
            refusal = self.machines[2].attempt(f"chronon {command} --tls-ca {authority}")
            self.assertEqual(refusal.returncode, 1)
            self.assertIn("token", refusal.stderr)
        self.assertNotIn("bank", self.first.run("chronon cluster plan --groups"))
        self.first.kill()
        self.assert_delivers(4)

    @only_in_full
    def test_a_decommissioned_node_has_no_rights_and_cannot_return(self):
        self.follow("Start")
        self.follow("Add a node")
        files = self.machines[4].data_dir / "managed"
        entry = (
            f"chronon log entry --consensus-group 3 --op 1 --nodes 10.0.0.1:9100 --tls-ca {files}/ca.pem "
            f"--tls-certificate {files}/node.pem --tls-key {files}/node.pem"
        )
        self.first.await_settled(4)
        self.assertNotIn("no member", self.machines[4].attempt(entry).stderr)
        self.first.run("chronon cluster decommission 4")
        until(lambda: "node 4 is no member" in self.machines[4].attempt(entry).stderr)
        refusal = self.first.attempt("chronon cluster add 4 --address 10.0.0.4:9200")
        self.assertIn("has used node ids up to 4", refusal.stderr)

    @only_in_full
    def test_a_restart_a_lost_disk_and_a_new_address_take_one_command_each(self):
        self.follow("Start")
        self.machines[2].kill()
        self.follow("Restart")
        self.first.await_settled(3)
        self.hand_out(self.first.run("chronon cluster join-token | tail -1"))
        self.machines[3].wipe()
        self.follow("Replace a disk")
        self.assertEqual(self.first.await_settled(3)[4]["address"], "10.0.0.3:9200")

        self.first.kill()
        self.first.run("ip address flush eth0; ip address add 10.0.0.21/24 dev eth0")
        self.first.run("sed -i s/10.0.0.1:/10.0.0.21:/ ~/.config/chronon/contexts.toml")
        self.follow("Addresses")
        self.first.await_settled(3, lambda nodes: nodes[1]["address"] == "10.0.0.21:9200")
        self.machines[2].kill()
        self.assert_delivers(3)
        self.machines[3].kill()
        self.assertIn("1 of 3 nodes up", self.first.attempt("sleep 5; chronon health --timeout 2s").stdout)


class Mistakes(unittest.TestCase):
    def setUp(self):
        self.founder = Machine(self, 1)
        self.token = serve(self.founder, f"{SERVE} --init --webhooks http://127.0.0.1:1/")

    def test_a_bad_token_is_refused_and_changes_nothing(self):
        joiner = Machine(self, 2)
        until(lambda: self.founder.attempt("chronon topic list").returncode == 0)
        expired = self.founder.run("chronon cluster join-token --expires 1s | tail -1").strip()
        time.sleep(1)

        def assert_refused(flags, reason):
            refusal = joiner.attempt(f"{SERVE} --join {flags}")
            self.assertEqual(refusal.returncode, 1, refusal.stderr)
            self.assertIn(reason, refusal.stderr)
            self.assertFalse(joiner.data_dir.exists())
            self.assertEqual(len(json.loads(self.founder.run("chronon cluster plan --json"))["nodes"]), 1)

        assert_refused(self.token[:-9], "incomplete")
        assert_refused(expired, "expired")
        assert_refused(f"{self.token} --advertise 10.0.0.1", "node 1 is running at that address")
        assert_refused(f"{self.token} --node-tls off", "does not apply")
        assert_refused(f"{self.token} --buffer-memory lots", "buffer_memory")
        self.founder.wipe()
        serve(self.founder, f"{SERVE} --init")
        assert_refused(self.token, "no node of the token's cluster")

    def test_a_node_keeps_its_first_flags_and_renews_its_certificate(self):
        self.founder.kill()
        self.assertEqual(serve(self.founder, f"{SERVE} --init"), self.token)
        self.founder.run("chronon webhook http://127.0.0.1:1/hook hello --in 1h --timeout 60s")
        before = ssl.get_server_certificate(("10.0.0.1", 8080))
        self.founder.run(
            "cd /var/lib/chronon/managed; chronon tls issue --dir . --node 1=10.0.0.1 --valid-for 29d\n"
            "cat node-1.pem node-1.key > aged; mv aged node.pem"
        )
        aged = (self.founder.data_dir / "managed/node-1.pem").read_text()
        until(lambda: ssl.get_server_certificate(("10.0.0.1", 8080)) not in (before, aged))
        self.founder.run("chronon topic list")
