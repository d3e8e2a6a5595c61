"""A self-managed node signs and verifies certificates by the time that it follows."""

import json
import shutil
import ssl
import subprocess
import unittest

import nodes
from api_client import Client
from children import scratch, spawn
from clocks import clock_ahead
from nodes import ENVIRONMENT, WAIT_SECONDS_MAX, until
from ports import HOST, reserve_port

DAY_SECONDS = 86400
YEAR_SECONDS = 365 * DAY_SECONDS


@unittest.skipUnless(shutil.which("faketime"), "faketime is not installed")
class CertificateTimes(unittest.TestCase):
    def setUp(self):
        self.home = self.enterContext(scratch())
        self.managed = self.home / "data/managed"
        self.ports = {name: reserve_port() for name in ("requests", "http", "grpc", "peers-listen")}
        listeners = [f"--{name}={HOST}:{port}" for name, port in self.ports.items()]
        self.start(0, "--init", f"--advertise={HOST}", *listeners)
        self.api().get("/v1/topics")
        self.stop()

    def environment(self, offset):
        return ENVIRONMENT | {"XDG_CONFIG_HOME": str(self.home)} | clock_ahead(offset)

    def start(self, offset, *flags):
        log = self.home / "node.log"
        command = [nodes.BINARY, "serve", f"--data-dir={self.managed.parent}", *flags]
        with log.open("w") as output:
            self.process = spawn(command, env=self.environment(offset), stdout=output, stderr=output)
        self.addCleanup(self.stop)

        def is_ready():
            self.assertIsNone(self.process.poll(), log.read_text())
            return all(text in log.read_text() for text in (" serving ", "ready=true"))

        until(is_ready)

    def stop(self):
        self.process.kill()
        self.process.wait()

    def api(self):
        """Returns a client whose clock is right."""
        tls = ssl.create_default_context(cafile=self.managed / "ca.pem")
        return Client(self.ports["http"], (self.managed / "admin.token").read_text().strip(), tls)

    def chronon(self, offset, *arguments):
        command = [nodes.BINARY, *arguments, "--json"]
        env = self.environment(offset)
        done = subprocess.run(command, env=env, capture_output=True, timeout=WAIT_SECONDS_MAX, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return json.loads(done.stdout)

    def test_a_held_jump_locks_out_no_client_and_no_operator(self):
        self.chronon(0, "tls", "issue", f"--dir={self.managed}", "--admin=brief", "--valid-for=30d")
        self.start(YEAR_SECONDS)
        self.api().get("/v1/topics")

        credentials = [f"--tls-ca={self.managed}/ca.pem", f"--nodes={HOST}:{self.ports['requests']}"]
        brief = self.managed / "admin-brief"
        credentials += [f"--tls-certificate={brief}.pem", f"--tls-key={brief}.key"]
        token = f"--token-file={self.managed}/admin.token"
        [node] = self.chronon(0, "cluster", "clock", *credentials, token)["nodes"]
        self.assertAlmostEqual(node["held_jump_s"], YEAR_SECONDS, delta=60)

        [node] = self.chronon(YEAR_SECONDS, "cluster", "clock", "--accept")["nodes"]
        self.assertEqual(node["held_jump_s"], 0)

    def test_a_certificate_that_is_not_valid_yet_is_renewed(self):
        self.chronon(10 * DAY_SECONDS, "tls", "issue", f"--dir={self.managed}", "--node=1", "--valid-for=60d")
        early = "".join((self.managed / f"node-1.{kind}").read_text() for kind in ("pem", "key"))
        (self.managed / "node.pem").write_text(early)
        self.start(0)
        self.api().get("/v1/topics")
