"""The dashboard, the alert rules and the Kubernetes manifest in deploy/."""

import json
import re
import shutil
import socket
import ssl
import subprocess
import textwrap
import unittest
from pathlib import Path

import nodes
from support import folder, metrics, run

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
RULES, RULE_TESTS, DASHBOARD = (
    DEPLOY / "monitoring" / name for name in ("alerts.yaml", "alerts.test.yaml", "dashboard.json")
)
needs_promtool = unittest.skipUnless(shutil.which("promtool"), "promtool is not installed")


class Monitoring(unittest.TestCase):
    def promtool(self, *arguments):
        done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_a_node_exports_every_metric_and_label_that_they_use(self):
        tls, receiver = folder(self), nodes.Receiver(self.addCleanup)
        nodes.chronon("tls", "init", "--dir", tls, "--node", "1=127.0.0.1")
        node = nodes.Node(
            self.addCleanup, "--grpc-certificate", tls / "node-1.pem", "--grpc-key", tls / "node-1.key"
        )
        # Some series exist only after their first use.
        node.api.post("/v1/webhooks", {"url": receiver.url}, 201)
        for _ in range(2):
            node.api.post("/v1/topics/t/events", {"meta": {"task": "mail"}}, 201)
        (delivery,) = node.api.post("/v1/topics/t/groups/g/claim", {"wait": "15s"})["deliveries"]
        node.api.post(
            "/v1/settlements", {"settlements": [{"delivery_id": delivery["delivery_id"], "action": "ack"}]}
        )
        receiver.next()
        token = node.api.post("/v1/auth/enable", None, 201)["token"]
        node.api.get("/v1/topics", 401)
        node.api = node.api.using(token)

        text = RULES.read_text() + DASHBOARD.read_text()
        used = set(re.findall(r"chronon_\w+", text))
        self.assertGreater(len(used), 25)
        labels = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", text)))) - {"job", "instance"}

        def missing():
            return (used | labels) - set(re.findall(r"\w+", " ".join(metrics(node))))

        try:
            nodes.until(lambda: not missing())
        finally:
            self.assertEqual(missing(), set())

    def test_every_alert_has_a_test_and_an_explanation(self):
        alerts = set(re.findall(r"- alert: (\w+)", RULES.read_text()))
        self.assertEqual(alerts, set(re.findall(r"- alertname: (\w+)", RULE_TESTS.read_text())))
        manual = (DEPLOY.parent / "docs/operations/monitoring.md").read_text()
        self.assertEqual(alerts, set(re.findall(r"`(Chronon\w+)`", manual)))

    @needs_promtool
    def test_the_rules_are_valid_and_fire_as_expected(self):
        self.promtool("check", "rules", RULES)
        self.promtool("test", "rules", RULE_TESTS)

    @needs_promtool
    def test_the_queries_of_the_dashboard_are_valid(self):
        panels = json.loads(DASHBOARD.read_text())["panels"]
        queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
        rules = [
            {"record": f"query_{number}", "expr": query.replace("$__rate_interval", "1m")}
            for number, query in enumerate(queries)
        ]
        path = folder(self) / "queries.yaml"
        path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
        self.promtool("check", "rules", path)


class Kubernetes(unittest.TestCase):
    def test_the_certificates_name_every_service(self) -> None:
        manifest = (DEPLOY / "kubernetes.yaml").read_text()
        tls = folder(self)
        hosts = re.findall(r"--node (\d=\S+)", manifest)
        nodes.chronon("tls", "init", "--dir", tls, *(f"--node={host}" for host in hosts))
        context = ssl.create_default_context(cafile=tls / "ca.pem")
        files = ["--http-certificate", tls / "node-3.pem", "--http-key", tls / "node-3.key"]
        node = nodes.Node(self.addCleanup, *files, tls=context)
        services = re.findall(r"kind: Service\nmetadata:\n  name: (\S+)", manifest)
        self.assertEqual(services, ["chronon", "chronon-client"])
        for name in services:
            with socket.create_connection(("127.0.0.1", node.port), nodes.WAIT_SECONDS_MAX) as connection:
                context.wrap_socket(connection, server_hostname=name).close()

    def test_only_the_script_formats_a_volume_and_only_once(self):
        manifest, root = (DEPLOY / "kubernetes.yaml").read_text(), folder(self)
        self.assertNotRegex(manifest.partition("kind: StatefulSet")[2], r"chronon format|format\.sh|\[format")
        script = textwrap.dedent(re.search(r"format\.sh: \|\n(.*?)\n---", manifest, re.DOTALL)[1])
        script = script.replace("/var/lib/chronon", str(root)).replace(
            "chronon format", f"'{nodes.BINARY}' format"
        )
        script = script.replace("/etc/chronon-tls", f"{root}/tls")

        def format_as(*arguments):
            command = ["sh", "-c", script, "format.sh", *arguments]
            return subprocess.run(command, env=nodes.ENVIRONMENT, capture_output=True, check=False).returncode

        self.assertEqual(format_as("4", "--join"), 0)
        self.assertNotEqual(format_as("1"), 0)
        self.assertIn("node = 4\n", (root / "node.toml").read_text())
        shutil.rmtree(root / "data")
        nodes.chronon("tls", "init", "--dir", f"{root}/tls", "--node", "4=127.0.0.1")
        status, _, log = run("serve", "--config", root / "node.toml", CHRONON_NODE_CA=f"{root}/tls/ca.pem")
        self.assertEqual((status, (root / "data").exists()), (1, False), log)
        self.assertIn(str(root / "data"), log)
