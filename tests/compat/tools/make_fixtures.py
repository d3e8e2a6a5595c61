"""Has the binaries of a release write the stored-data fixtures that tests/compat opens.

    make_fixtures.py BIN_DIR REVISION

BIN_DIR holds `chronon` and `chronon-sim`, built from the commit REVISION. The fixtures go to
tests/compat/REVISION/data. Needs git, GNU tar and cp, xz, faketime, and 3 GB of temporary space.

The nodes run with their clocks set back to January 2025. Every lease and back-off in the fixtures
is therefore over, and every other deadline lies a century ahead, whichever day the tests run on.
tests/compat/contents.rs states what is written here: change the two together.
"""

import argparse
import shutil
import signal
import subprocess
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from nodes import REPOSITORY, Cluster, export, wait_until

WRITTEN_AT = datetime(2025, 1, 1, tzinfo=UTC)
CENTURY = "36500d"
SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
FILLER_BYTES = 4_000_000


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("bin_dir", type=Path)
    parser.add_argument("revision")
    arguments = parser.parse_args()
    binaries = arguments.bin_dir.resolve()
    out = REPOSITORY / "tests/compat" / arguments.revision / "data"
    out.mkdir(parents=True, exist_ok=True)
    write_simulator_files(binaries / "chronon-sim", arguments.revision, out)
    write_one_node(binaries / "chronon", out)
    write_three_nodes(binaries / "chronon", out)


def write_one_node(program: Path, out: Path) -> None:
    """Writes the backup, and the directory of a node that was killed."""
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(program, Path(folder), 1, clock_set_back()) as cluster,
    ):
        start(cluster, "1")
        fill(cluster)
        cluster.ask("cluster", "backup", f"{folder}/backup")
        cluster.stop(1, signal.SIGKILL)
        pack(cluster.folder, ["backup"], out / "backup.tar.xz")
        pack(cluster.folder, ["node-1"], out / "one-node.tar.xz")


def write_three_nodes(program: Path, out: Path) -> None:
    """Writes the directories of three nodes that removed a fourth voter and shut down cleanly."""
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(program, Path(folder), 3, clock_set_back()) as cluster,
    ):
        start(cluster, "1,2,3,4")
        cluster.ask("cluster", "remove", "4")
        fill(cluster)
        cluster.wait_converged()
        for node in cluster.nodes:
            cluster.stop(node, signal.SIGTERM)
        pack(cluster.folder, ["node-1", "node-2", "node-3"], out / "three-nodes.tar.xz")


def clock_set_back() -> dict[str, str]:
    command = ["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
    return {
        "LD_PRELOAD": subprocess.check_output(command, text=True).strip(),
        "FAKETIME": f"{WRITTEN_AT.timestamp() - time.time():+.0f}",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }


def start(cluster: Cluster, voters: str) -> None:
    cluster.format(f"--voters={voters}", "--archive=4096:1000")
    for node in cluster.nodes:
        cluster.start(node, cluster.client)
    cluster.wait_ready()


def fill(cluster: Cluster) -> None:
    """Writes every kind of state twice: once into snapshots, once into the journal behind them."""
    write_state(cluster, "snapshot", first_account=1)
    force_snapshots(cluster)
    saved = saved_ops(cluster)
    write_state(cluster, "journal", first_account=3)
    if saved_ops(cluster) != saved:
        raise SystemExit("a late snapshot covers state that belongs in the journal alone; run again")


def force_snapshots(cluster: Cluster) -> None:
    """Grows the journal until every replica has a snapshot. Zeros take no room in the fixture."""
    cluster.wait_converged()
    applied = [group["applied"] for report in cluster.reports() for group in report["groups"]]
    cluster.ask("topic", "create", "filler", "--partitions=1")
    while any(saved < op for saved, op in zip(saved_ops(cluster), applied, strict=True)):
        cluster.ask("publish", "filler", "-", stdin=bytes(FILLER_BYTES))
    cluster.ask("topic", "delete", "filler", "--confirm=filler")
    # Replicas follow each other's snapshots after a delay.
    time.sleep(15)


def saved_ops(cluster: Cluster) -> list[int]:
    return [group["saved"] for report in cluster.ask("status") for group in report["groups"]]


def write_state(cluster: Cluster, part: str, first_account: int) -> None:
    payer, payee = str(first_account), str(first_account + 1)
    cluster.ask("bank", "open", payer, "100")
    cluster.ask("bank", "open", payee, "5")
    cluster.ask("bank", "transfer", payer, payee, "30")
    cluster.ask("kv", "set", f"{part}-greeting", "hello")
    cluster.ask("kv", "cas", f"{part}-greeting", "grüß dich", "--expected=hello")
    write_letters(cluster, part)
    write_events(cluster, f"{part}-orders")
    write_deliveries(cluster, f"{part}-jobs")
    write_groups(cluster, f"{part}-keyed")
    write_schedules(cluster, f"{part}-reports")
    write_endpoints(cluster, part)
    create_topic(cluster, f"{part}-deleted")
    cluster.ask("topic", "delete", f"{part}-deleted", f"--confirm={part}-deleted")


def write_letters(cluster: Cluster, part: str) -> None:
    """Posts a letter for each fate, and keeps its id in a register."""
    workers = {"delivered": "cat", "dead": "exit 65", "discarded": "exit 65", "waiting": None}
    for fate, worker in workers.items():
        queue = f"{part}-{fate}"
        letter = cluster.ask("post", "send", f"worker:{queue}", f"letter {queue}")["letter"]
        cluster.ask("kv", "set", queue, letter)
        if worker:
            cluster.ask("effect", "work", queue, "--count=1", f"--exec={worker}")
        if fate == "discarded":
            cluster.ask("effect", "discard", letter)


def write_events(cluster: Cluster, topic: str) -> None:
    """Publishes an event for each state into a topic with three partitions and altered limits."""
    create_topic(cluster, topic, partitions=3)
    limits = ["--payload-bytes=65536", "--dedup-ids=5000", "--strict=true", "--pending=4000"]
    limits += ["--kept=3000", "--dead=2000", f"--retain-age={CENTURY}", "--retain-bytes=9000000"]
    cluster.ask("topic", "alter", topic, *limits)
    cluster.ask("consumers", "create", topic, "billing")
    publish(cluster, topic, "processed")
    cluster.ask("subscribe", topic, "--group=billing", "--count=1")
    publish(cluster, topic, "expired", "--ttl=1s")
    publish(cluster, topic, "ready", "--key=k", "--meta=region=eu", f"--ttl={CENTURY}")
    cluster.ask("publish", topic, "-", "--id=binary", stdin=bytes(range(256)) * 40)
    publish(cluster, topic, "scheduled", "--at=2125-01-01T00:00:00Z", "--meta=a=b", "--ttl=1h")
    publish(cluster, topic, "rescheduled", "--at=2125-01-01T00:00:00Z")
    cluster.ask("schedule", "reschedule", topic, "rescheduled", "--at=2126-01-01T00:00:00Z")
    publish(cluster, topic, "cancelled", "--at=2125-01-01T00:00:00Z")
    cluster.ask("schedule", "cancel", topic, "cancelled")
    # Due after the node has stopped, and before any test runs.
    publish(cluster, topic, "overdue", "--at=2025-06-01T00:00:00Z")
    wait_until(
        "the event expires",
        lambda: cluster.ask("event", "show", topic, "expired")["state"] == "EXPIRED",
    )


def write_deliveries(cluster: Cluster, topic: str) -> None:
    """Leaves a delivery in each state. The limit of two dead letters drops the first one."""
    create_topic(cluster, topic)
    cluster.ask("topic", "alter", topic, "--dead=2")
    cluster.ask("consumers", "create", topic, "workers", "--max-deliver=5", "--ack-timeout=1h")
    cluster.ask("consumers", "alter", topic, "workers", "--backoff=2ms", "--backoff-max=7ms")
    failures = {
        "dropped": "--give-up",
        "discarded": "--give-up",
        "dead": "--give-up",
        "resting": "--retry-in=1h",
        "open": None,
    }
    for name, failure in failures.items():
        publish(cluster, topic, name)
        [claimed] = cluster.ask("effect", "claim", topic, "workers", "--within=20s")
        if failure:
            cluster.ask("effect", "fail", claimed["delivery"], f"{name} failed", failure)
    letters = {row["id"]: row["letter"] for row in cluster.ask("dlq", "list", topic, "workers")}
    cluster.ask("dlq", "discard", topic, "workers", letters["discarded"])


def write_groups(cluster: Cluster, topic: str) -> None:
    create_topic(cluster, topic)
    cluster.ask("consumers", "create", topic, "ordered", "--ordered")
    cluster.ask("consumers", "create", topic, "filtered", "--filter=region=eu")
    cluster.ask("consumers", "create", topic, "paused")
    cluster.ask("consumers", "pause", topic, "paused")
    cluster.ask("consumers", "create", topic, "sought")
    publish(cluster, topic, "a1", "--key=a", "--meta=region=us")
    publish(cluster, topic, "a2", "--key=a", "--meta=region=eu")
    cluster.ask("consumers", "seek", topic, "sought", "--to=end")
    publish(cluster, topic, "b1", "--key=b", "--meta=region=us")


def write_schedules(cluster: Cluster, topic: str) -> None:
    create_topic(cluster, topic)
    publish(cluster, topic, "leap-day", "--cron=0 12 29 2 *", "--zone=Asia/Tokyo")
    publish(cluster, topic, "decade", "--every=3650d")
    publish(cluster, topic, "paused", "--every=1h", "--meta=a=b")
    cluster.ask("schedule", "pause", topic, "paused")


def write_endpoints(cluster: Cluster, part: str) -> None:
    hooks, source, copies = f"{part}-hooks", f"{part}-source", f"{part}-copies"
    for topic in (hooks, source, copies):
        create_topic(cluster, topic)
    # The pause keeps anything from being posted before a test has named its own receiver.
    cluster.ask("topic", "pause", hooks)
    options = [f"--secret={SECRET}", "--concurrency=3", "--timeout=45s", "--attempts=7"]
    options += ["--backoff=250ms", "--rate=50", "--breaker=4", "--ordered"]
    cluster.ask("endpoint", "set", hooks, "billing", "https://hooks.invalid/in", *options)
    publish(cluster, hooks, "unposted")
    cluster.ask("endpoint", "set", source, "copy", f"topic:{copies}")
    publish(cluster, source, "forwarded")
    wait_until(
        "the event is forwarded",
        lambda: cluster.ask("event", "show", source, "forwarded")["state"] == "PROCESSED",
    )


def create_topic(cluster: Cluster, topic: str, partitions: int = 1) -> None:
    cluster.ask("topic", "create", topic, f"--partitions={partitions}", f"--dedup-window={CENTURY}")


def publish(cluster: Cluster, topic: str, name: str, *flags: str) -> None:
    cluster.ask("publish", topic, f"payload of {name}", f"--id={name}", *flags)


def write_simulator_files(program: Path, revision: str, out: Path) -> None:
    """Packs the scenarios and seeds of the release, two saved runs, and results of swarms."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        export(revision, folder, "scenarios", "seeds", "sim/known.toml")
        (folder / "saved").mkdir()
        commands = [f"replay {seed} --save saved/{seed}.toml" for seed in (3, 5)]
        commands += [f"swarm --seeds 6 --shard {shard}/2 --out swarm/{shard}" for shard in (1, 2)]
        for command in commands:
            subprocess.run([str(program), *command.split()], cwd=folder, check=True, capture_output=True)
        # The result of a failure. This seed stalls at 729db8d; a later release needs another one.
        failing = "swarm --start 7002555 --seeds 1 --out swarm/failed"
        if subprocess.run([str(program), *failing.split()], cwd=folder, check=False).returncode != 11:
            raise SystemExit(f"`chronon-sim {failing}` did not end with status 11; name a seed that stalls")
        pack(folder, ["saved", "scenarios", "seeds", "sim", "swarm"], out / "simulator.tar.xz")


def pack(folder: Path, names: list[str], archive: Path) -> None:
    """Stores runs of zeros as holes, so that unpacking writes next to nothing."""
    sparse = folder / "sparse"
    sparse.mkdir()
    subprocess.run(["cp", "-r", "--sparse=always", *names, str(sparse)], cwd=folder, check=True)
    flags = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mtime=@0"]
    subprocess.run(["tar", "-cJf", str(archive), *flags, *names], cwd=sparse, check=True)
    shutil.rmtree(sparse)
    print(f"{archive.relative_to(REPOSITORY)}: {archive.stat().st_size} bytes")


if __name__ == "__main__":
    main()
