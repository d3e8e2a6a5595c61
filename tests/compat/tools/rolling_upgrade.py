"""Upgrades three real nodes from a release to another build, one by one and under load, and then
turns placement on.

    rolling_upgrade.py NEW_BINARY [--from REVISION] [--consensus raft]

REVISION names a folder of tests/compat, and is the last release by default. The old binary is
$CHRONON_OLD, or else is built from the git history into target/released. It is
also the client throughout. The run fails if an acknowledged event, cancellation or register write
is lost, if an event arrives early, or if a node exits, halts or diverges.
"""

import argparse
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from load import TOPIC, under_load
from nodes import REPOSITORY, Cluster, Failure, export, wait_until

RELEASES = ("729db8d", "4845303")


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("new_binary", type=Path)
    parser.add_argument("--from", dest="revision", choices=RELEASES, default=RELEASES[-1])
    parser.add_argument("--consensus", choices=("vsr", "raft"), default="vsr")
    arguments = parser.parse_args()
    is_first_release = arguments.revision == RELEASES[0]
    if is_first_release and arguments.consensus == "raft":
        parser.error(f"{arguments.revision} has no Raft; use --consensus vsr")
    new = arguments.new_binary.resolve(strict=True)
    given = os.environ.get("CHRONON_OLD")
    old = Path(given).resolve(strict=True) if given else build_release(arguments.revision)
    print("upgrading from", subprocess.check_output([old, "-V"], text=True).strip())
    with tempfile.TemporaryDirectory() as folder, Cluster(old, Path(folder), 3, {}) as cluster:
        cluster.format(
            "--voters=1,2,3", *([] if is_first_release else [f"--consensus={arguments.consensus}"])
        )
        cluster.start_all()
        run(cluster, new, [edit_schedule] if is_first_release else [edit_schedule, split, create_token])


def build_release(revision: str) -> Path:
    # Exported files have the time of their commit, so Cargo could mistake one release for another.
    target = REPOSITORY / "target/released" / revision
    with tempfile.TemporaryDirectory() as source:
        export(revision, Path(source))
        command = ["cargo", "build", "-q", "--locked", "--bin=chronon", f"--target-dir={target}"]
        subprocess.run(command, cwd=source, check=True)
    return target / "debug/chronon"


def run(cluster: Cluster, new: Path, changes: list[Callable[[Cluster, int], None]]) -> None:
    """Upgrades each node and then makes `changes`, which old and new replicas must apply alike."""
    cluster.ask("topic", "create", "reports")
    edit_schedule(cluster, 0)
    with under_load(cluster) as serve:
        for node in cluster.nodes:
            restart(cluster, node, new)
            print(f"node {node} runs the new build")
            for change in changes:
                change(cluster, node)
            serve()
        # The new build also has to recover what it wrote on top of the old build's data.
        restart(cluster, 1, new)
        cluster.lines("cluster", "placement", "--replicas=3", client=new)
        print("placement is on")
        serve()
        restart(cluster, 2, new)
        serve()


def edit_schedule(cluster: Cluster, stage: int) -> None:
    cluster.ask("publish", "reports", f"stage {stage}", "--id=tick", "--every=1s")

    def has_fired() -> bool:
        return any(event.get("payload") == f"stage {stage}" for event in cluster.lines("replay", "reports"))

    wait_until("the edited schedule fires", has_fired)


def split(cluster: Cluster, stage: int) -> None:
    cluster.ask("topic", "split", TOPIC, f"--partition={stage - 1}")


def create_token(cluster: Cluster, stage: int) -> None:
    cluster.ask("token", "create", f"stage-{stage}", f"--publish={TOPIC}")
    if len(tokens := cluster.ask("token", "list")) != stage:
        raise Failure(f"{stage} tokens were created, but the cluster lists {tokens}")


def restart(cluster: Cluster, node: int, program: Path) -> None:
    status = cluster.stop(node, signal.SIGTERM)
    if status != 0:
        raise Failure(f"node {node} answered SIGTERM with exit status {status}")
    cluster.start(node, program)
    cluster.wait_ready()


if __name__ == "__main__":
    main()
