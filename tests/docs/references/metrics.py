"""The reference of metrics, from `/metrics` of two real nodes on loopback ports.

A node exports a metric with labels only once it has a series. The nodes therefore run with TLS and
RaftService, and `exercise` uses them. The names in the source tell when no metric is missing.
"""

import re
import socket
import struct
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from launcher import Node, peers_flag

from .common import ROOT, run, table

INTRODUCTION = """\
Each node serves these at `/metrics`. A metric with labels may be absent until it has a series.
[Monitoring](../operations/monitoring.md) says how to combine the nodes, and has the alerts."""
GROUPS = ("--consensus-group=0:catalog:raft", "--consensus-group=1:events:raft")
SERIES_SECONDS_MAX = 60
OFFSET_COMMIT = 8


@dataclass
class Metric:
    kind: str
    labels: list[str]
    meaning: str


def page(bin_dir: Path) -> list[str]:
    chronon = bin_dir / "chronon"
    with (
        Node(chronon, id=1, listeners=["raft-listen", "kafka"]) as first,
        Node(chronon, id=2, listeners=["raft-listen"]) as second,
    ):
        start(chronon, first.folder, [first, second])
        exercise(chronon, first.folder, first)
        metrics = collect([first, second])
    rows = (
        [f"`{name}`", metric.kind, ", ".join(f"`{label}`" for label in metric.labels), metric.meaning]
        for name, metric in sorted(metrics.items())
    )
    return ["# Metrics", INTRODUCTION, table(["Name", "Type", "Labels", "Meaning"], rows)]


def start(chronon: Path, folder: Path, nodes: list[Node]) -> None:
    run(chronon, "tls", "init", cwd=folder)
    for number, node in enumerate(nodes, 1):
        node.format("--voters=1,2", *GROUPS)
        node.flags = (
            peers_flag(enumerate(nodes, 1)),
            f"--webhooks=http://{nodes[0].address('http')}/",
            f"--grpc-certificate={folder}/tls/node-{number}.pem",
            f"--grpc-key={folder}/tls/node-{number}.key",
            f"--raft-ca={folder}/tls/ca.pem",
            "--metrics-auth=false",
        )
        node.start()
    for node in nodes:
        node.wait_ready()


def exercise(chronon: Path, folder: Path, node: Node) -> None:
    def command(words: str, status: int = 0) -> None:
        connection = [f"--server={node.address('grpc')}", "--tls-ca=tls/ca.pem"]
        run(chronon, *words.split(), *connection, status=status, cwd=folder)

    command("topic create orders")
    command(f"endpoint set orders shop http://{node.address('http')}/health")
    command("consumers create orders idle")
    command("consumers create orders billing")
    command("publish orders hello --meta task=greet")
    command("subscribe orders --group billing --count 1")
    commit_kafka_offset(node, "audit", "orders")
    command("auth enable")
    # This call has no token, so the node counts a refusal.
    command("topic list", status=1)


def commit_kafka_offset(node: Node, group: str, topic: str) -> None:
    """Commits offset 0 in the first partition, with OffsetCommit 2 from outside the group."""

    def text(value: str) -> bytes:
        return struct.pack(">h", len(value)) + value.encode()

    header = struct.pack(">hhi", OFFSET_COMMIT, 2, 1) + text("")
    member = text(group) + struct.pack(">i", -1) + text("")
    offsets = struct.pack(">qi", -1, 1) + text(topic) + struct.pack(">iiq", 1, 0, 0) + text("")
    request = header + member + offsets
    host, port = node.address("kafka").split(":")
    with socket.create_connection((host, int(port)), SERIES_SECONDS_MAX) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        with connection.makefile("rb") as stream:
            answer = stream.read(int.from_bytes(stream.read(4)))
    if not answer.endswith(bytes(2)):
        raise RuntimeError(f"the Kafka commit has failed with the answer {answer!r}")


def collect(nodes: list[Node]) -> dict[str, Metric]:
    source = "".join(file.read_text() for file in (ROOT / "src/server/metrics").glob("*.rs"))
    registered = re.findall(r'(?:register|register_with_unit|of_topics|encode_descriptor)\(\s*"(\w+)"', source)
    if not registered:
        raise ValueError("src/server/metrics registers no metric")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + SERIES_SECONDS_MAX
    metrics: dict[str, Metric] = {}
    while True:
        for node in nodes:
            with opener.open(f"http://{node.address('http')}/metrics", timeout=10) as response:
                metrics |= parse(response.read().decode())
        missing = [
            name
            for name in registered
            if not any(
                f"chronon_{name}{suffix}" in metrics for suffix in ("", "_total", "_seconds", "_bytes")
            )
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
