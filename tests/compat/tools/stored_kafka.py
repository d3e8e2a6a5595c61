"""Opens the fixtures of each release that has Kafka state, and checks that state with a Kafka client.

    stored_kafka.py BINARY

Needs faketime and the packages of tests/kafka/requirements.txt. Groups and producers expire within
days, so the nodes run with their clocks set to an hour after the fixtures were written.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import unittest
from datetime import timedelta
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import kafka_state
import suite
from children import scratch
from nodes import REPOSITORY, WRITTEN_AT, Cluster, Failure, clock_set_to

PARTS = ("snapshot", "journal")
FIXTURES = ["one-node", "backup"]
FULL_FIXTURES = [*FIXTURES, "raft", "placement"]


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("binary", type=Path)
    suite.script(check_releases, parser.parse_args().binary.resolve(strict=True))


def check_releases(binary: Path) -> None:
    releases = [file.parents[1] for file in sorted(REPOSITORY.glob("tests/compat/*/interfaces/kafka.txt"))]
    if not releases:
        raise Failure("no release in tests/compat has interfaces/kafka.txt")
    for release in releases:
        for fixture in FULL_FIXTURES:
            suite.test(check_fixture, binary, release, fixture, name=f"stored_kafka.{release.name}.{fixture}")


def check_fixture(binary: Path, release: Path, fixture: str) -> None:
    if fixture not in FIXTURES and os.environ.get("CHRONON_FULL") != "1":
        raise unittest.SkipTest("it runs only with CHRONON_FULL=1")
    if not shutil.which("faketime"):
        raise unittest.SkipTest("faketime is not installed")
    with scratch() as folder:
        subprocess.run(["tar", "-xmJf", release / f"data/{fixture}.tar.xz", "-C", folder], check=True)
        check(binary, release, folder)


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
