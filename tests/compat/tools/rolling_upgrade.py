"""Upgrades three real nodes from a release to another build, one by one and under load, and then
turns placement on.

    rolling_upgrade.py NEW_BINARY

The old binary is $CHRONON_OLD, or else is built from the git history into target/released. It is
also the client throughout. The run fails if an acknowledged event, cancellation or register write
is lost, if an event arrives early, or if a node exits, halts or diverges.
"""

import argparse
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from load import under_load
from nodes import REPOSITORY, Cluster, Failure, export

RELEASE = "729db8d"


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("new_binary", type=Path)
    new = parser.parse_args().new_binary.resolve(strict=True)
    given = os.environ.get("CHRONON_OLD")
    old = Path(given).resolve(strict=True) if given else build_release()
    with tempfile.TemporaryDirectory() as folder, Cluster(old, Path(folder), 3, {}) as cluster:
        run(cluster, old, new)


def build_release() -> Path:
    target = REPOSITORY / "target/released"
    with tempfile.TemporaryDirectory() as source:
        export(RELEASE, Path(source))
        command = ["cargo", "build", "-q", "--locked", "--bin=chronon", f"--target-dir={target}"]
        subprocess.run(command, cwd=source, check=True)
    return target / "debug/chronon"


def run(cluster: Cluster, old: Path, new: Path) -> None:
    cluster.format("--voters=1,2,3")
    for node in cluster.nodes:
        cluster.start(node, old)
    cluster.wait_ready()
    with under_load(cluster) as serve:
        for node in cluster.nodes:
            restart(cluster, node, new)
            print(f"node {node} runs the new build")
            serve()
        # The new build also has to recover what it wrote on top of the old build's data.
        restart(cluster, 1, new)
        cluster.lines("cluster", "placement", "--replicas=3", client=new)
        print("placement is on")
        serve()
        restart(cluster, 2, new)
        serve()


def restart(cluster: Cluster, node: int, program: Path) -> None:
    status = cluster.stop(node, signal.SIGTERM)
    if status != 0:
        raise Failure(f"node {node} answered SIGTERM with exit status {status}")
    cluster.start(node, program)
    cluster.wait_ready()


if __name__ == "__main__":
    main()
