"""Opens the fixtures of each release that has Kafka state, and checks that state with a Kafka client.

    stored_kafka.py BINARY

Needs faketime and the packages of tests/kafka/requirements.txt. Groups and producers expire within
days, so the nodes run with their clocks set to an hour after the fixtures were written.
"""

import argparse
import json
import os
import subprocess
import tempfile
from datetime import timedelta
from pathlib import Path

import kafka_state
from nodes import REPOSITORY, WRITTEN_AT, Cluster, Failure, clock_set_to

PARTS = ("snapshot", "journal")
FIXTURES = ["one-node", "backup"]
FULL_FIXTURES = [*FIXTURES, "raft", "placement"]


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("binary", type=Path)
    binary = parser.parse_args().binary.resolve(strict=True)
    releases = [file.parents[1] for file in sorted(REPOSITORY.glob("tests/compat/*/interfaces/kafka.txt"))]
    if not releases:
        raise Failure("no release in tests/compat has interfaces/kafka.txt")
    for release in releases:
        for fixture in FULL_FIXTURES if os.environ.get("CHRONON_FULL") == "1" else FIXTURES:
            with tempfile.TemporaryDirectory() as folder:
                subprocess.run(["tar", "-xmJf", release / f"data/{fixture}.tar.xz", "-C", folder], check=True)
                check(binary, release, Path(folder))
            print(f"{release.name} {fixture}: the Kafka state is intact")


def check(binary: Path, release: Path, folder: Path) -> None:
    directories = len(list(folder.glob("node-*")))
    clock = clock_set_to(WRITTEN_AT + timedelta(hours=1))
    with Cluster(binary, folder, max(directories, 1), clock, "kafka") as cluster:
        if directories:
            open_directories(cluster)
        else:
            cluster.format("--voters=1")
            cluster.start_all()
            cluster.ask("cluster", "restore", str(folder / "backup"))
        for part in PARTS:
            kafka_state.check_logs(cluster, part)
            if directories:
                kafka_state.check_producers(cluster, part)
        recorded = set((release / "interfaces/kafka.txt").read_text().splitlines())
        kafka_state.expect("APIs that are gone", recorded - kafka_state.api_versions(cluster), set())


def open_directories(cluster: Cluster) -> None:
    """Starts the nodes, tries the stored tokens, and then turns access control off."""
    tokens = json.loads((cluster.folder / "tokens.json").read_text())
    cluster.start_all()
    for part in PARTS:
        kafka_state.check_scram(cluster, part, tokens[f"{part}-valid"])
    cluster.ask("auth", "disable", f"--token={tokens['admin']['token']}")
    kafka_state.wait_announced(cluster)


if __name__ == "__main__":
    main()
