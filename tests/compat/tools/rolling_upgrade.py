"""Upgrades real nodes from the last release to another build, one by one and under load.

    rolling_upgrade.py NEW_BINARY [--consensus raft] [--placed]

Three nodes are upgraded, and then placement is turned on. With --placed, the release already spreads
three replicas of each group over five nodes.

The old binary is $CHRONON_OLD, or else is built once from the git history and kept in target/released.
It is also the client throughout. The run fails if an acknowledged event, cancellation or register write
is lost, if an event arrives early, or if a node exits, halts or diverges. It also fails if a group
takes the newest schema while an old node remains, or does not take it afterwards.
"""

import argparse
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import suite
from children import scratch
from load import TOPIC, under_load
from nodes import WAIT_SECONDS_MAX, Cluster, Failure, wait_until
from released import last_release
from waiting import until

# No release can run this schema.
NEWEST_SCHEMA = 4
# The groups before the catalog are demos. Those after it hold events.
CATALOG = 3
REPLICAS = 3
PLACED_NODES = 5

# A change at a stage of the upgrade, which old and new replicas must apply alike.
Change = Callable[[Cluster, int], None]


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("new_binary", type=Path)
    parser.add_argument("--consensus", choices=("vsr", "raft"), default="vsr")
    parser.add_argument("--placed", action="store_true")
    arguments = parser.parse_args()
    new = arguments.new_binary.resolve(strict=True)
    suite.single(run, new, arguments.consensus, arguments.placed)


def run(new: Path, consensus: str, is_placed: bool) -> None:
    old = last_release()
    print("upgrading from", subprocess.check_output([old, "-V"], text=True).strip())
    size = PLACED_NODES if is_placed else REPLICAS
    changes: list[Change] = [edit_schedule, split, create_token]
    with scratch() as folder, Cluster(old, folder, size, {}) as cluster:
        cluster.format(f"--voters={','.join(map(str, cluster.nodes))}", f"--consensus={consensus}")
        cluster.start_all()
        cluster.ask("topic", "create", "reports", "--partitions=3")
        edit_schedule(cluster, 0)
        if is_placed:
            place_and_upgrade(cluster, new, changes)
        else:
            upgrade_and_place(cluster, new, changes)


def upgrade_and_place(cluster: Cluster, new: Path, changes: list[Change]) -> None:
    with under_load(cluster, f"--partitions={REPLICAS}") as serve:
        upgrade(cluster, new, list(cluster.nodes), changes, serve)
        cluster.lines("cluster", "placement", f"--replicas={REPLICAS}", client=new)
        print("placement is on")
        serve()
        restart(cluster, 2, new)
        serve()


def place_and_upgrade(cluster: Cluster, new: Path, changes: list[Change]) -> None:
    cluster.ask("cluster", "placement", f"--replicas={REPLICAS}", "--replicas-per-node=6", "--no-wait")
    wait_until("placement has settled", lambda: cluster.ask("cluster", "plan")["settled"])
    wait_until(
        f"each group has {REPLICAS} replicas",
        lambda: all(len(replicas) == REPLICAS for replicas in schemas(cluster).values()),
    )
    # The catalog's nodes go first. Its own members then give it no reason to wait for the others.
    catalog_nodes = schemas(cluster)[CATALOG]
    order = sorted(cluster.nodes, key=lambda node: node not in catalog_nodes)
    with under_load(cluster, "--partitions=8") as serve:
        groups_at_risk = upgrade(cluster, new, order, [*changes, found_group], serve)
        if CATALOG not in groups_at_risk or len(groups_at_risk) < 2:
            raise Failure(f"the run shows too little: only groups {groups_at_risk} could have gone ahead")
        print(f"groups {sorted(groups_at_risk)} waited for an old node that was not their member")
        serve()


def upgrade(
    cluster: Cluster, new: Path, order: list[int], changes: list[Change], serve: Callable[[], None]
) -> set[int]:
    """Upgrades the nodes. Returns the groups that had only new members while an old node remained."""
    groups_at_risk = set()
    for stage, node in enumerate(order, 1):
        old_nodes = set(order[stage - 1 :])
        # A schema never goes back, so this covers the whole of the previous stage.
        for group, replicas in schemas(cluster).items():
            if max(replicas.values()) >= NEWEST_SCHEMA:
                raise Failure(f"nodes {old_nodes} are old, but group {group} has the schemas {replicas}")
            if old_nodes.isdisjoint(replicas):
                groups_at_risk.add(group)
        restart(cluster, node, new)
        print(f"node {node} runs the new build")
        for change in changes:
            change(cluster, stage)
        serve()
    try:
        wait_until(
            f"every replica has schema {NEWEST_SCHEMA}",
            lambda: all(set(replicas.values()) == {NEWEST_SCHEMA} for replicas in schemas(cluster).values()),
        )
    finally:
        print("schemas by group and node:", schemas(cluster))
    # The new build also has to recover what it wrote on top of the old build's data.
    restart(cluster, order[0], new)
    return groups_at_risk


def schemas(cluster: Cluster) -> dict[int, dict[int, int]]:
    """Returns the schema of each replica of the catalog and the events groups, by group and node."""
    groups: dict[int, dict[int, int]] = {}
    for report in until(cluster.reports, "every node reports", WAIT_SECONDS_MAX):
        for replica in report["groups"]:
            if replica["group"] >= CATALOG:
                groups.setdefault(replica["group"], {})[report["node"]] = replica["schema"]
    assert CATALOG in groups, groups
    return groups


def found_group(cluster: Cluster, stage: int) -> None:
    topic = f"dedicated-{stage}"
    cluster.ask("topic", "create", topic, "--partitions=1", "--dedicated")
    cluster.retry("publish", topic, "first", "--id=first")


def edit_schedule(cluster: Cluster, stage: int) -> None:
    cluster.retry("publish", "reports", f"stage {stage}", "--id=tick", "--every=1s")

    def has_fired() -> bool:
        return any(event.get("payload") == f"stage {stage}" for event in cluster.retry("replay", "reports"))

    wait_until("the edited schedule fires", has_fired)


def split(cluster: Cluster, stage: int) -> None:
    cluster.ask("topic", "split", TOPIC, f"--partition={stage - 1}")


def create_token(cluster: Cluster, stage: int) -> None:
    cluster.ask("token", "create", f"stage-{stage}", f"--publish={TOPIC}")
    if len(tokens := cluster.retry("token", "list")[-1]) != stage:
        raise Failure(f"{stage} tokens were created, but the cluster lists {tokens}")


def restart(cluster: Cluster, node: int, program: Path) -> None:
    status = cluster.stop(node, signal.SIGTERM)
    if status != 0:
        raise Failure(f"node {node} answered SIGTERM with exit status {status}")
    cluster.start(node, program)
    cluster.wait_ready()


if __name__ == "__main__":
    main()
