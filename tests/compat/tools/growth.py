"""Grows three real nodes to six under load, loses one for good, drains another, and wipes a third.

    growth.py BINARY [FORMAT_FLAG...]

The run fails if anything acknowledged is lost, or if a node of the six does not hold about half of the
archived bytes.
"""

import shutil
import signal
import sys
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import suite
from children import scratch
from load import under_load
from nodes import Cluster, Failure, wait_until
from waiting import slowdown

FOUNDERS = range(1, 4)


def main() -> None:
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    suite.single(run, Path(sys.argv[1]).resolve(strict=True))


def run(binary: Path) -> None:
    with scratch() as folder, Cluster(binary, folder, 6, {}) as cluster:
        for node in FOUNDERS:
            create(cluster, node)
        cluster.wait_ready()
        expect_refusal(cluster, "placement is off", "drain", "1")
        expect_refusal(cluster, "needs as many active nodes", "placement", "--replicas=4")
        cluster.ask("cluster", "placement", "--replicas=3", f"--replace-after={5 * slowdown()}s")
        expect_refusal(cluster, "needs as many active nodes", "drain", "1")
        with under_load(cluster, "--partitions=48") as serve:
            for stage in (grow, lose_and_drain, wipe, restart_all):
                stage(cluster)
                serve()
                print(f"{stage.__name__}: replicas", [of["replicas"] for of in plan(cluster)["nodes"]])


def create(cluster: Cluster, node: int) -> None:
    # Small chunks let the archives show where a few events are.
    flags = ["--voters=1,2,3", "--archive=1024:100000", *sys.argv[2:]]
    cluster.nodes[node].format(*flags, *([] if node in FOUNDERS else ["--join"]))
    cluster.start(node, cluster.client, FOUNDERS)


def grow(cluster: Cluster) -> None:
    for node in (4, 5, 6):
        create(cluster, node)
        address = f"--address={cluster.nodes[node].address('peers-listen')}"
        cluster.ask("cluster", "add", str(node), address, *(["--no-wait"] if node < 6 else []))
    sizes = [archived_bytes(cluster, node) for node in cluster.nodes]
    shares = [round(3 * size / sum(sizes), 2) for size in sizes]
    print("shares of the data:", shares, "partitions:", [of["partitions"] for of in plan(cluster)["nodes"]])
    if not all(0.3 <= share <= 0.7 for share in shares):
        raise Failure(f"each node should hold about half of the data: {shares}")


def lose_and_drain(cluster: Cluster) -> None:
    cluster.stop(1, signal.SIGKILL)
    wait_replaced(cluster, 1)
    cluster.ask("cluster", "decommission", "1")
    cluster.ask("cluster", "drain", "2")
    wait_until("the drained node has deleted its archives", lambda: archived_bytes(cluster, 2) == 0)


def wipe(cluster: Cluster) -> None:
    cluster.stop(3, signal.SIGKILL)
    shutil.rmtree(cluster.nodes[3].data_dir)
    create(cluster, 3)
    wait_replaced(cluster, 3)
    expect_refusal(cluster, "lost its disk", "drain", "3", "--cancel")
    cluster.ask("cluster", "decommission", "3")
    cluster.stop(3, signal.SIGKILL)


def restart_all(cluster: Cluster) -> None:
    """Restarts the cluster although no node in its configuration is left."""
    for node in (2, 4, 5, 6):
        cluster.stop(node, signal.SIGKILL)
    for node in (4, 5, 6):
        cluster.start(node, cluster.client, FOUNDERS)
    cluster.wait_ready()


def wait_replaced(cluster: Cluster, node: int) -> None:
    def is_replaced() -> bool:
        return (node, "dead", 0) in [
            (of["node"], of["state"], of["replicas"]) for of in plan(cluster)["nodes"]
        ]

    wait_until(f"node {node} is replaced", is_replaced)


def expect_refusal(cluster: Cluster, reason: str, *arguments: str) -> None:
    try:
        cluster.ask("cluster", *arguments)
    except Failure as error:
        if reason not in str(error):
            raise
    else:
        raise Failure(f"chronon cluster {' '.join(arguments)} was not refused")


def plan(cluster: Cluster) -> Any:
    return cluster.ask("cluster", "plan")


def archived_bytes(cluster: Cluster, node: int) -> int:
    """Returns the bytes in the archives of the node's `events` groups, whose ids start at 4."""
    while True:
        try:
            chunks = cluster.nodes[node].data_dir.glob("archive/*-*.chunk")
            return sum(chunk.stat().st_size for chunk in chunks if int(chunk.name.split("-")[0]) >= 4)
        except FileNotFoundError:
            continue


if __name__ == "__main__":
    main()
