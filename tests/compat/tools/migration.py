"""Upgrades three nodes of the last release whose state exceeds their `memory`, under load and with kills.

    migration.py NEW_BINARY

The release moves the state to runs, and each node is killed once the last is upgraded. The run fails for
the reasons of rolling_upgrade.py, or if an event or an id of the backlog is lost, doubled or reordered.
"""

import signal
import sys
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import suite
from children import scratch
from load import under_load
from nodes import WAIT_SECONDS_MAX, Cluster, Failure
from released import last_release
from rolling_upgrade import REPLICAS, upgrade
from waiting import until

BACKLOG = "backlog"
# Of each kind. The least `memory` holds about 26,000 rows, in all groups together.
EVENTS = 20_000


def run(new: Path) -> None:
    old = last_release()
    scheduled = [f"scheduled-{number}" for number in range(EVENTS)]
    ready = [f"ready-{number}" for number in range(EVENTS)]
    with scratch() as folder, Cluster(old, folder, REPLICAS, {"CHRONON_MEMORY": "64MiB"}) as cluster:
        file = folder / "backlog.csv"
        rows = [f"{id},2099-01-01T00:00:00Z,{id}" for id in scheduled] + [f"{id},,{id}" for id in ready]
        file.write_text("\n".join(["id,at,payload", *rows]))
        cluster.format("--voters=1,2,3")
        cluster.start_all()
        cluster.ask("topic", "create", BACKLOG, "--partitions=1")
        require("accepted", cluster.ask("publish", BACKLOG, f"--file={file}")["accepted"], len(rows))
        await_runs(cluster, 1)

        def kill_each(cluster: Cluster, stage: int) -> None:
            for node in cluster.nodes if stage == REPLICAS else []:
                print(f"killing node {node} with {await_runs(cluster, node)} bytes in runs")
                cluster.stop(node, signal.SIGKILL)
                cluster.start(node, new)
                cluster.nodes[node].wait_ready()

        with under_load(cluster, f"--partitions={REPLICAS}") as serve:
            upgrade(cluster, new, list(cluster.nodes), [kill_each], serve)
        repeated = cluster.ask("publish", BACKLOG, f"--file={file}")
        require("duplicates", repeated["duplicates"], len(rows))
        listed = cluster.lines("schedule", "list", BACKLOG, client=new)[-1]
        require("scheduled", [event["id"] for event in listed], scheduled)
        delivered = cluster.lines("subscribe", BACKLOG, "--group=late", f"--count={EVENTS}", client=new)
        require("delivered", [event["payload"] for event in delivered[:-1]], ready)
        cluster.wait_converged()


def await_runs(cluster: Cluster, node: int) -> int:
    """Returns the size of a node's runs as soon as it has some."""

    def size() -> int:
        url = f"http://{cluster.nodes[node].address('http')}/metrics"
        with build_opener(ProxyHandler({})).open(url, timeout=WAIT_SECONDS_MAX) as answer:
            lines = answer.read().decode().splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith("chronon_state_on_disk_bytes "))

    return until(size, f"node {node} has runs", WAIT_SECONDS_MAX)


def require(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"{what}: expected {str(expected)[:200]}, but found {str(found)[:200]}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    suite.single(run, Path(sys.argv[1]).resolve(strict=True))
