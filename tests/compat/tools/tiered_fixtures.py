"""Writes the fixtures whose state has left the memory for runs, or the disk for a bucket."""

import json
import re
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from fixtures import CENTURY, create_topic, new_cluster, pack
from nodes import REPOSITORY, WAIT_SECONDS_MAX, Cluster, Failure, wait_until

sys.path.append(str(REPOSITORY / "tests/objects"))

from store import BUCKET, Store  # type: ignore[import-not-found, unused-ignore]

# Of each kind. The groups divide the least `memory`, so that each keeps about 800 rows.
COLD_EVENTS = 1000
COLD_GROUPS = range(4, 36)
HISTORY_EVENTS = 200


def write_runs(program: Path, out: Path) -> None:
    """Writes the directory of a killed node. tests/compat/runs.rs states its events."""
    groups = ["--consensus-group=3:catalog", *(f"--consensus-group={group}:events" for group in COLD_GROUPS)]
    with new_cluster(program, 1, "--voters=1", *groups, CHRONON_MEMORY="64MiB") as cluster:
        create_topic(cluster, "cold")
        cluster.ask("consumers", "create", "cold", "workers", "--ack-timeout=1h")
        cluster.ask("publish", "cold", "first", "--id=done")
        [claimed] = cluster.ask("effect", "claim", "cold", "workers", "--within=20s")
        cluster.ask("effect", "complete", claimed["delivery"], "--result=42")
        publish_many(cluster, "cold", "settled", COLD_EVENTS)
        cluster.lines("subscribe", "cold", "--group=workers", f"--count={COLD_EVENTS}")
        publish_many(cluster, "cold", "ready", COLD_EVENTS, flow="acme")
        publish_many(cluster, "cold", "scheduled", COLD_EVENTS, at="2125-01-01T00:00:00Z")
        wait_until("a snapshot has the runs", lambda: is_saved(cluster) and bytes_in_runs(cluster) > 0)
        # These change rows of the runs, in the journal behind the snapshot.
        cluster.ask("schedule", "cancel", "cold", "scheduled-7")
        cluster.ask("event", "cancel", "cold", "ready-7")
        print("bytes in runs:", bytes_in_runs(cluster))
        cluster.stop(1, signal.SIGKILL)
        pack(cluster.folder, ["node-1"], out / "runs.tar.xz")


def write_history(program: Path, out: Path) -> None:
    """Writes a directory, the bucket that has its events, and a backup there. See tests/objects."""
    flags = ["--voters=1", "--consensus=raft", "--consensus-group=3:catalog", "--consensus-group=4:events"]
    with ExitStack() as stack:
        store = Store(stack.callback)
        variables = {name: value for name, value in store.environment.items() if name.startswith("AWS_")}
        variables |= {"CHRONON_HISTORY_URL": f"s3://{BUCKET}/released", "CHRONON_HISTORY_LOCAL": "0"}
        # Otherwise the journal would still have all of so few entries.
        variables["CHRONON_RAFT_SNAPSHOT_THRESHOLD"] = "4"
        # The store refuses the signatures of a clock that is set back.
        variables["FAKETIME"] = "+0"
        cluster = stack.enter_context(new_cluster(program, 1, *flags, **variables))
        create_topic(cluster, "t")
        cluster.ask("topic", "alter", "t", f"--retain-age={CENTURY}")
        cluster.ask("consumers", "create", "t", "first")
        for batch in range(HISTORY_EVENTS // 10):
            publish_many(cluster, "t", f"e{batch}", 10, repeats=100)
        cluster.lines("subscribe", "t", "--group=first", f"--count={HISTORY_EVENTS}")
        chunks = cluster.nodes[1].data_dir / "archive"
        wait_until("the events have moved", lambda: len(store.sizes("released")) > 10)
        wait_until("the node has dropped them", lambda: len(list(chunks.glob("4-*.chunk"))) < 8)
        cluster.ask("cluster", "backup", f"s3://{BUCKET}/released/backup")
        cluster.stop(1, signal.SIGKILL)
        for key in store.sizes("released"):
            status, body = store.request("filer", "GET", f"/buckets/{BUCKET}/{key}")
            if status != 200:
                raise Failure(f"the download of {key} has the status {status}")
            file = cluster.folder / "bucket" / key
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(body)
        pack(cluster.folder, ["bucket", "node-1"], out / "history.tar.xz")


def publish_many(cluster: Cluster, topic: str, kind: str, count: int, repeats: int = 1, **columns: str) -> None:
    """Publishes `KIND-0` and so on. Each payload repeats its id."""
    names = [f"{kind}-{number}" for number in range(count)]
    rows = [json.dumps({"id": name, "payload": name * repeats, **columns}) for name in names]
    summary = cluster.ask("publish", topic, "--file=-", stdin="\n".join(rows).encode())
    if summary["accepted"] != count:
        raise Failure(f"{count} events were imported with {summary}")


def is_saved(cluster: Cluster) -> bool:
    busiest = max(cluster.ask("status")[0]["groups"], key=lambda group: group["applied"])
    return bool(busiest["saved"] == busiest["applied"])


def bytes_in_runs(cluster: Cluster) -> int:
    url = f"http://{cluster.nodes[1].address('http')}/metrics"
    with build_opener(ProxyHandler({})).open(url, timeout=WAIT_SECONDS_MAX) as answer:
        sizes = re.findall(r"(?m)^chronon_state_on_disk_bytes (\d+)", answer.read().decode())
    return sum(map(int, sizes))
