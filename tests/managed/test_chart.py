"""Runs the commands that the Helm chart renders, with a machine in place of each pod."""

import base64
import importlib.util
import shlex
import shutil
import socket
import ssl
import struct
import subprocess
import time
import unittest
from pathlib import Path

from machines import SECONDS_MAX, Machine, only_in_full

CHART = Path(__file__).resolve().parents[2] / "deploy/helm"
SERVICE = "events.shop.svc"
PODS = [f"10.0.0.{ordinal + 1} events-{ordinal}.events-nodes.shop.svc\n" for ordinal in range(4)]
HOSTS = "".join(PODS) + f"10.0.0.2 {SERVICE}\n"
PRODUCE = 0
FETCH = 1
METADATA = 3
SASL_HANDSHAKE = 17
API_VERSIONS = 18


def render(count):
    """Returns the last object of each kind."""
    values = f"replicaCount={count},backup.enabled=true,backup.keep=1,config.flushes_in_flight=2"
    text = subprocess.check_output(
        ["helm", "template", "events", CHART, "--namespace=shop", f"--set={values}"]
    )
    return {item["kind"]: item for item in importlib.import_module("yaml").safe_load_all(text) if item}


def kafka_apis(address, tls):
    """Returns the keys in the answer to ApiVersions, version 0, which needs no credential."""
    correlation_id = 82
    request = struct.pack(">hhih", API_VERSIONS, 0, correlation_id, 0)
    with (
        socket.create_connection(address, SECONDS_MAX) as plain,
        tls.wrap_socket(plain, server_hostname=SERVICE) as connection,
        connection.makefile("rb") as stream,
    ):
        connection.sendall(struct.pack(">i", len(request)) + request)
        answer = stream.read(int.from_bytes(stream.read(4)))
    head = struct.Struct(">ihi")
    apis = list(struct.iter_unpack(">hhh", answer[head.size :]))
    assert head.unpack_from(answer) == (correlation_id, 0, len(apis)), answer
    return {key for key, _, _ in apis}


@only_in_full
@unittest.skipUnless(
    shutil.which("helm") and importlib.util.find_spec("yaml"), "Helm or PyYAML is not installed"
)
class Chart(unittest.TestCase):
    def setUp(self):
        self.objects = render(3)
        self.pods = [Machine(self, ordinal + 1, HOSTS) for ordinal in range(4)]
        self.jobs = Machine(self, 9, HOSTS)

    def prepare(self, machine, template, ordinal=0):
        """Gives a machine the volumes and variables of a pod, and returns the pod's command."""
        (container,) = template["spec"]["containers"]
        volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
        for mount in container["volumeMounts"]:
            folder = machine.root / mount["mountPath"].lstrip("/")
            folder.mkdir(parents=True, exist_ok=True)
            for name, text in self.files_of(volumes.get(mount["name"], {})).items():
                (folder / name).write_text(text)
        fields = {
            "metadata.name": f"events-{ordinal}",
            "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal % 3}",
        }
        for variable in container["env"]:
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            machine.env[variable["name"]] = value
        return container["command"] + container["args"]

    def files_of(self, volume):
        if "secret" not in volume:
            return self.objects["ConfigMap"]["data"] if "configMap" in volume else {}
        data = self.objects["Secret"]["data"]
        names = [item["key"] for item in volume["secret"].get("items", [])] or data
        return {name: base64.b64decode(data[name]).decode() for name in names}

    def start(self, *ordinals):
        for ordinal in ordinals:
            pod = self.pods[ordinal]
            pod.start(self.prepare(pod, self.objects["StatefulSet"]["spec"]["template"], ordinal))

    def test_pods_found_a_cluster_scale_and_replace_a_volume(self):
        shrink = self.prepare(self.jobs, self.objects["Job"]["spec"]["template"])
        self.start(0, 1, 2)
        for pod in self.pods[:3]:
            pod.await_log("serving")
        zones = {node["zone"] for node in self.jobs.await_settled(3).values()}
        self.assertEqual(zones, {"zone-0", "zone-1", "zone-2"})
        self.jobs.run("chronon topic create orders; chronon publish orders screws")
        self.jobs.run("chronon cluster placement --replicas-per-node 4")
        tls = ssl.create_default_context(cafile=self.jobs.root / "run/chronon/secrets/ca.pem")
        self.assertLessEqual({PRODUCE, FETCH, METADATA, SASL_HANDSHAKE}, kafka_apis(("10.0.0.2", 9092), tls))

        templates = [objects["StatefulSet"]["spec"]["template"] for objects in (self.objects, render(4))]
        self.assertEqual(*templates)
        self.start(3)
        self.jobs.await_settled(4)
        self.jobs.run(shlex.join(shrink))
        self.pods[3].kill()
        self.assertEqual(list(self.jobs.await_settled(3)), [1, 2, 3])

        # The first pod loses its volume while the others are down.
        for pod in self.pods[:3]:
            pod.kill()
        self.pods[0].wipe()
        self.start(0)
        self.pods[0].await_log("waiting for a cluster")
        self.start(1, 2)
        self.jobs.await_settled(3, lambda nodes: list(nodes) == [2, 3, 5])

        # The removed pod returns with its old volume.
        self.start(3)
        self.assertEqual(self.pods[3].process.wait(SECONDS_MAX), 1)
        self.start(3)
        self.assertEqual(list(self.jobs.await_settled(4)), [2, 3, 5, 6])
        self.assertIn("screws", self.jobs.run("chronon subscribe orders --group g --count 1"))

        backup = self.prepare(self.jobs, self.objects["CronJob"]["spec"]["jobTemplate"]["spec"]["template"])
        for _ in range(2):
            time.sleep(1)
            self.jobs.run(shlex.join(backup))
        self.assertEqual(len(list((self.jobs.root / "var/lib/backups").iterdir())), 1)
