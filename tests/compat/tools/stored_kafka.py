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
from nodes import REPOSITORY, WRITTEN_AT, Cluster, clock_set_to
from released import LAST_RELEASE

COMPAT = REPOSITORY / "tests/compat"
PARTS = ("snapshot", "journal")
# The quick fixtures of the last release are opened on every change, and the others only with CHRONON_FULL=1.
FIXTURES = {
    "4845303": ["one-node", "backup", "raft", "placement"],
    LAST_RELEASE: ["one-node", "backup", "placement"],
}
QUICK_FIXTURES = ["one-node", "backup"]
# Since 0.3.0, the records of the aborted and the open transaction have offsets too.
LOG_ENDS = {"4845303": 5, "ca70cb2c": 7}


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("binary", type=Path)
    suite.script(check_releases, parser.parse_args().binary.resolve(strict=True))


def check_releases(binary: Path) -> None:
    for release, fixtures in FIXTURES.items():
        for fixture in fixtures:
            suite.test(check_fixture, binary, release, fixture, name=f"stored_kafka.{release}.{fixture}")


def check_fixture(binary: Path, release: str, fixture: str) -> None:
    is_quick = release == LAST_RELEASE and fixture in QUICK_FIXTURES
    if not is_quick and os.environ.get("CHRONON_FULL") != "1":
        raise unittest.SkipTest("it runs only with CHRONON_FULL=1")
    if not shutil.which("faketime"):
        raise unittest.SkipTest("faketime is not installed")
    with scratch() as folder:
        subprocess.run(["tar", "-xmJf", COMPAT / release / f"data/{fixture}.tar.xz", "-C", folder], check=True)
        check(binary, release, folder)


def check(binary: Path, release: str, folder: Path) -> None:
    directories = len(list(folder.glob("node-*")))
    clock = clock_set_to(WRITTEN_AT + timedelta(hours=1))
    with Cluster(binary, folder, max(directories, 1), clock, "kafka") as cluster:
        if directories:
            open_directories(cluster)
        else:
            cluster.format("--voters=1")
            cluster.start_all()
            cluster.ask("cluster", "restore", str(folder / "backup"))
            if (folder / "tokens.json").exists():
                disable_access_control(cluster)
        for part in PARTS:
            kafka_state.check_logs(cluster, part, LOG_ENDS[release])
            if directories:
                kafka_state.check_producers(cluster, part)
        recorded = set((COMPAT / LAST_RELEASE / "interfaces/kafka.txt").read_text().splitlines())
        kafka_state.expect("APIs that are gone", recorded - kafka_state.api_versions(cluster), set())


def open_directories(cluster: Cluster) -> None:
    """Starts the nodes, tries the stored tokens, and then turns access control off."""
    tokens = json.loads((cluster.folder / "tokens.json").read_text())
    cluster.start_all()
    for part in PARTS:
        kafka_state.check_scram(cluster, part, tokens[f"{part}-valid"])
    disable_access_control(cluster)
    kafka_state.wait_announced(cluster)


def disable_access_control(cluster: Cluster) -> None:
    tokens = json.loads((cluster.folder / "tokens.json").read_text())
    cluster.ask("auth", "disable", f"--token={tokens['admin']['token']}")


if __name__ == "__main__":
    main()
