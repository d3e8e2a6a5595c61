"""The parts that the writers of fixtures share."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nodes import REPOSITORY, WRITTEN_AT, Cluster, clock_set_to

CENTURY = "36500d"
# The URL of a scheduled webhook cannot be changed, so the tests listen on this port.
WEBHOOK_PORT = 11_999


@contextmanager
def new_cluster(program: Path, size: int, *format_flags: str, **variables: str) -> Iterator[Cluster]:
    env = clock_set_to(WRITTEN_AT) | {"CHRONON_WEBHOOKS": f"http://127.0.0.1:{WEBHOOK_PORT}/"} | variables
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(program, Path(folder), size, env, "kafka") as cluster,
    ):
        # Small chunks give an archive of many files. In the longer run of a cluster, they would be
        # compacted again and again, and each compaction leads to a snapshot.
        cluster.format(f"--archive={4096 if size == 1 else 262_144}:1000", *format_flags)
        cluster.start_all()
        yield cluster


def create_topic(cluster: Cluster, topic: str, partitions: int = 1) -> None:
    cluster.ask("topic", "create", topic, f"--partitions={partitions}", f"--dedup-window={CENTURY}")


def publish(cluster: Cluster, topic: str, name: str, *flags: str) -> None:
    cluster.ask("publish", topic, f"payload of {name}", f"--id={name}", *flags)


def pack(folder: Path, names: list[str], archive: Path) -> None:
    """Stores runs of zeros as holes, so that unpacking writes next to nothing."""
    sparse = folder / "sparse"
    sparse.mkdir()
    subprocess.run(["cp", "-r", "--sparse=always", *names, str(sparse)], cwd=folder, check=True)
    flags = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mtime=@0"]
    subprocess.run(["tar", "-cJf", str(archive), *flags, *names], cwd=sparse, check=True)
    shutil.rmtree(sparse)
    print(f"{archive.relative_to(REPOSITORY)}: {archive.stat().st_size} bytes")
