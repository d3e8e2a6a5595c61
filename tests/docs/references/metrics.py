"""The reference of metrics, from `/metrics` of two real nodes on loopback ports.

A node exports a metric with labels only once it has a series. The nodes therefore run with TLS and
RaftService, and `exercise` uses them. The names in the source tell when no metric is missing.
"""

import contextlib
import re
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .common import ENVIRONMENT, ROOT, run, table

INTRODUCTION = """\
Each node serves these at `/metrics`. A metric with labels may be absent until it has a series.
[Monitoring](../operations/monitoring.md#metrics) says how to combine the nodes, and has the alerts."""
NODES = (1, 2)
LISTENERS = ("grpc", "requests", "peers-listen", "raft-listen", "http")
SERIES_SECONDS_MAX = 60

# The address of each node's listeners.
Addresses = dict[tuple[int, str], str]


@dataclass
class Metric:
    kind: str
    labels: list[str]
    meaning: str


def page(bin_dir: Path) -> list[str]:
    chronon = bin_dir / "chronon"
    with tempfile.TemporaryDirectory() as folder, cluster(chronon, Path(folder)) as addresses:
        exercise(chronon, Path(folder), addresses)
        metrics = collect(addresses)
    rows = (
        [f"`{name}`", metric.kind, ", ".join(f"`{label}`" for label in metric.labels), metric.meaning]
        for name, metric in sorted(metrics.items())
    )
    return ["# Metrics", INTRODUCTION, table(["Name", "Type", "Labels", "Meaning"], rows)]


@contextlib.contextmanager
def cluster(chronon: Path, folder: Path) -> Iterator[Addresses]:
    run(chronon, "tls", "init", cwd=folder)
    addresses: Addresses = {}
    with contextlib.ExitStack() as sockets:
        for node in NODES:
            for listener in LISTENERS:
                reserved = sockets.enter_context(socket.create_server(("127.0.0.1", 0)))
                addresses[node, listener] = f"127.0.0.1:{reserved.getsockname()[1]}"
    peers = ",".join(f"{node}={addresses[node, 'peers-listen']}" for node in NODES)
    groups = ["--consensus-group=0:catalog:raft", "--consensus-group=1:events:raft"]
    with contextlib.ExitStack() as processes:
        for node in NODES:
            identity = [f"--data-dir=node{node}", "--cluster=manual", f"--node={node}"]
            run(chronon, "format", *identity, "--voters=1,2", *groups, cwd=folder)
            flags = [
                *(f"--{listener}={addresses[node, listener]}" for listener in LISTENERS),
                f"--peers={peers}",
                f"--webhooks=http://{addresses[1, 'http']}/",
                f"--grpc-certificate=tls/node-{node}.pem",
                f"--grpc-key=tls/node-{node}.key",
                "--raft-ca=tls/ca.pem",
            ]
            process = subprocess.Popen(
                [chronon, "serve", *identity, *flags],
                cwd=folder,
                env=ENVIRONMENT | {"CHRONON_LOG": "error"},
                stdout=subprocess.DEVNULL,
            )
            processes.callback(process.wait)
            processes.callback(process.kill)
        yield addresses


def exercise(chronon: Path, folder: Path, addresses: Addresses) -> None:
    def command(words: str, status: int = 0) -> None:
        connection = [f"--server={addresses[1, 'grpc']}", "--tls-ca=tls/ca.pem"]
        run(chronon, *words.split(), *connection, status=status, cwd=folder)

    command("topic create orders --timeout 50s")
    command(f"endpoint set orders shop http://{addresses[1, 'http']}/health")
    command("publish orders hello")
    command("subscribe orders --group billing --count 1")
    command("auth enable")
    # This call has no token, so the node counts a refusal.
    command("topic list", status=1)


def collect(addresses: Addresses) -> dict[str, Metric]:
    source = "".join(file.read_text() for file in (ROOT / "src/server/metrics").glob("*.rs"))
    registered = re.findall(r'(?:register|register_with_unit|of_topics)\(\s*"(\w+)"', source)
    if not registered:
        raise ValueError("src/server/metrics registers no metric")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + SERIES_SECONDS_MAX
    metrics: dict[str, Metric] = {}
    while True:
        for node in NODES:
            with opener.open(f"http://{addresses[node, 'http']}/metrics", timeout=10) as response:
                metrics |= parse(response.read().decode())
        missing = [
            name
            for name in registered
            if not any(f"chronon_{name}{suffix}" in metrics for suffix in ("", "_total", "_seconds"))
        ]
        if not missing:
            return metrics
        if time.monotonic() > deadline:
            raise RuntimeError(f"no node exports {missing}: make `exercise` in {__file__} cause them")
        time.sleep(0.2)


def parse(text: str) -> dict[str, Metric]:
    """Returns the metrics that have a series, each with the labels of its first."""
    families = re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n(\1.*)", text, re.MULTILINE)
    return {
        name: Metric(kind, [label for label in re.findall(r'(\w+)="', series) if label != "le"], meaning)
        for name, meaning, kind, series in families
    }
