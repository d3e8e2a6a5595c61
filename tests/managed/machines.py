"""Machines on one bridge, each with an address, a home, /var/lib, /run and /etc/hosts of its own."""

import http.client
import itertools
import json
import os
import shutil
import ssl
import subprocess
import sys
import unittest
from contextlib import closing

from children import scratch, spawn
from launcher import ENVIRONMENT
from waiting import until

SECONDS_MAX = 180
# The address at which the machines reach the test.
BRIDGE_ADDRESS = "10.0.0.254"
only_in_full = unittest.skipUnless(os.environ.get("CHRONON_FULL"), "it runs only with CHRONON_FULL=1")
_links = itertools.count()
_environment = {name: value for name, value in ENVIRONMENT.items() if name != "XDG_CONFIG_HOME"}


def connect(binary):
    _environment["PATH"] = f"{binary.parent}:{os.environ['PATH']}"
    _ip("link add bridge0 type bridge", f"address add {BRIDGE_ADDRESS}/24 dev bridge0", "link set bridge0 up")


def _ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Machine:
    def __init__(self, test, number, hosts=""):
        self.address = f"10.0.0.{number}"
        self.root = test.enterContext(scratch())
        self.data_dir = self.root / "var/lib/chronon"
        self.log = self.root / "node.log"
        self.env = _environment | {"HOME": str(self.root)}
        self.process = None
        self._test = test
        (self.root / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        # The shell has its namespaces once it prints.
        command = ["unshare", "--net", "--mount", "sh", "-c", "echo; exec sleep 3600"]
        self._holder = test.enterContext(spawn(command, stdout=subprocess.PIPE))
        test.addCleanup(self._holder.kill)
        self._holder.stdout.readline()
        link = f"link{next(_links)}"
        _ip(
            f"link add {link} type veth peer name eth0 netns {self._holder.pid}",
            f"link set {link} master bridge0 up",
            "neighbour flush dev bridge0",
        )
        test.addCleanup(_ip, f"link delete {link}")
        self.run(
            f"ip link set lo up; ip link set eth0 up; ip address add {self.address}/24 dev eth0\n"
            "mount -n --bind ~/hosts /etc/hosts\n"
            'for path in /var/lib /run; do mkdir -p "$HOME$path"; mount -n --bind "$HOME$path" $path; done'
        )

    def attempt(self, script):
        command = self._inside(["sh", "-ec", script])
        return subprocess.run(
            command, env=self.env, capture_output=True, text=True, timeout=SECONDS_MAX, check=False
        )

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, command):
        with self.log.open("w") as log:
            self.process = spawn(self._inside(command), env=self.env, stdout=log, stderr=log)
        self._test.addCleanup(self.kill)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def wipe(self):
        self.kill()
        shutil.rmtree(self.data_dir)

    def await_log(self, text):
        def has_text():
            status = self.process.poll()
            log = self.log.read_text()
            assert text in log or status is None, f"{self.address} exited with {status}:\n{log}"
            return text in log and log

        return until(has_text, f"{self.address} logs {text!r}", SECONDS_MAX)

    def await_settled(self, count, is_wanted=lambda nodes: True):
        """Waits until `count` nodes hold three replicas of each group, and returns the nodes by id."""
        shown = ""

        def settled():
            nonlocal shown
            done = self.attempt("chronon cluster plan --json")
            shown = done.stdout + done.stderr
            if done.returncode:
                return None
            plan = json.loads(done.stdout)
            nodes = {node["node"]: node for node in plan["nodes"]}
            is_placed = plan["settled"] and all(len(group["voters"]) == 3 for group in plan["groups"])
            is_up = all(node["alive"] and node["replicas"] for node in nodes.values())
            return is_placed and is_up and len(nodes) == count and is_wanted(nodes) and nodes

        try:
            return until(settled, f"{count} nodes settle", SECONDS_MAX, pause=1)
        except AssertionError:
            print(shown, file=sys.stderr)
            raise

    def https_status(self, path, authority):
        tls = ssl.create_default_context(cafile=authority)
        with closing(
            http.client.HTTPSConnection(self.address, 8080, timeout=SECONDS_MAX, context=tls)
        ) as link:
            link.request("GET", path)
            return link.getresponse().status

    def _inside(self, command):
        return ["nsenter", f"--target={self._holder.pid}", "--net", "--mount", *command]
