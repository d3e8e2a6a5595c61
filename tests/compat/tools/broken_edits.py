"""Kills the only upgraded node of three while it edits a schedule, again and again.

    broken_edits.py NEW_BINARY [--from REVISION] [--kills COUNT]

The run fails if an instant of the schedule is missing or occurs twice, or if the hidden topic of an edit
stays. The old binary is chosen as in rolling_upgrade.py.
"""

import argparse
import os
import random
import signal
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from itertools import pairwise
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import suite
from children import scratch
from nodes import Cluster, Failure, wait_until
from released import build_release
from rolling_upgrade import RELEASES, restart

TOPIC = "ticks"
PERIOD_MS = 100
NEW_NODE = 1


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("new_binary", type=Path)
    parser.add_argument("--from", dest="revision", choices=RELEASES, default=RELEASES[-1])
    parser.add_argument("--kills", type=int, default=8)
    arguments = parser.parse_args()
    suite.single(run, arguments.new_binary.resolve(strict=True), arguments.revision, arguments.kills)


def run(new: Path, revision: str, kill_count: int) -> None:
    given = os.environ.get("CHRONON_OLD")
    old = Path(given).resolve(strict=True) if given else build_release(revision)
    declaration = ["publish", TOPIC, "--id=tick", f"--every={PERIOD_MS}ms"]
    if revision != RELEASES[0]:
        # This policy has no plan ahead, so the commit of an edit often passes an instant.
        declaration += ["--catch-up=skip", "--grace=1h"]
    with scratch() as folder, Cluster(old, folder, 3, {}) as cluster:
        cluster.format("--voters=1,2,3")
        cluster.start_all()
        cluster.ask("topic", "create", TOPIC, "--partitions=1")
        cluster.ask(*declaration, "first")
        restart(cluster, NEW_NODE, new)
        outcomes = Counter(break_edit(cluster, new, declaration, index) for index in range(kill_count))
        print("edits:", dict(outcomes))
        ended_ms = time.time() * 1000
        # Versions 0.1.0 and 0.2.0 list the hidden topics.
        wait_until("the hidden topics are gone", lambda: topics_of_old_node(cluster) == {TOPIC})
        wait_until("the schedule has passed the edits", lambda: max(instants_of(cluster)) > ended_ms)
        check_instants(instants_of(cluster))


def break_edit(cluster: Cluster, new: Path, declaration: list[str], index: int) -> str:
    """Times one edit, and kills the node at a random point of the next. Returns how that one has ended."""
    edit = [*declaration, server_flag(cluster, NEW_NODE)]
    cluster.retry(*edit, f"settled {index}")
    started = time.monotonic()
    cluster.retry(*edit, f"timed {index}")
    seconds = time.monotonic() - started
    earlier_topics = topics_of_old_node(cluster)
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(cluster.ask, *edit, "--wait=1s", f"broken {index}")
        time.sleep(random.uniform(0, seconds))
        cluster.stop(NEW_NODE, signal.SIGKILL)
        error = call.exception()
    if error and not isinstance(error, Failure):
        raise error
    is_unfinished = not topics_of_old_node(cluster) <= earlier_topics
    cluster.start(NEW_NODE, new)
    cluster.wait_ready()
    return f"{'failed' if error else 'succeeded'}{', with a hidden topic' if is_unfinished else ''}"


def topics_of_old_node(cluster: Cluster) -> set[str]:
    [topics] = cluster.retry("topic", "list", server_flag(cluster, NEW_NODE + 1))
    return set(topics)


def instants_of(cluster: Cluster) -> list[int]:
    *events, _summary = cluster.retry("replay", TOPIC)
    labels = [event["id"].removeprefix("tick@") for event in events]
    return [round(datetime.fromisoformat(label).timestamp() * 1000) for label in labels]


def check_instants(instants: list[int]) -> None:
    faults = [(one, other) for one, other in pairwise(sorted(instants)) if other - one != PERIOD_MS]
    if faults:
        raise Failure(f"{len(instants)} instants have occurred, with gaps or repeats between {faults}")
    late_count = sum(other < one for one, other in pairwise(instants))
    print(f"{len(instants)} instants have occurred once each, {late_count} of them behind a later one")


def server_flag(cluster: Cluster, node: int) -> str:
    return f"--server=http://{cluster.nodes[node].address('grpc')}"


if __name__ == "__main__":
    main()
