"""Has the binaries of a release write the stored-data fixtures that tests/compat opens.

    make_fixtures.py BIN_DIR REVISION [FIXTURE...]

BIN_DIR holds `chronon` and `chronon-sim`, built from the commit REVISION. The fixtures go to
tests/compat/REVISION/data. Needs git, GNU tar and cp, xz, faketime, the packages of
tests/kafka/requirements.txt, SeaweedFS's `weed`, and 3 GB of temporary space.

The nodes run with their clocks set back to January 2025. Every lease and back-off in the fixtures
is therefore over, and every other deadline lies a century ahead, whichever day the tests run on.
tests/compat/contents/ states what is written here: change the two together.
"""

import argparse
import json
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import kafka_state
from fixtures import CENTURY, WEBHOOK_PORT, create_topic, new_cluster, pack, publish
from nodes import REPOSITORY, Cluster, export, wait_until
from stuck_fixture import write_stuck
from tiered_fixtures import write_history, write_runs

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
FILLER_BYTES = 4_000_000
FILLER_EVENTS = 20
# A seed that violates an invariant in the release. Each release needs its own.
FAILING_SEED = 7_770_000_396


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("bin_dir", type=Path)
    parser.add_argument("revision")
    parser.add_argument("fixtures", nargs="*")
    arguments = parser.parse_args()
    binaries = arguments.bin_dir.resolve()
    out = REPOSITORY / "tests/compat" / arguments.revision / "data"
    writers: dict[str, Callable[[], None]] = {
        "one-node": lambda: write_one_node(binaries / "chronon", out),
        "raft": lambda: write_raft(binaries / "chronon", out),
        "placement": lambda: write_placement(binaries / "chronon", out),
        "runs": lambda: write_runs(binaries / "chronon", out),
        "history": lambda: write_history(binaries / "chronon", out),
        "schema-2": lambda: write_stuck(binaries / "chronon", out),
        "simulator": lambda: write_simulator_files(binaries / "chronon-sim", arguments.revision, out),
    }
    if unknown := set(arguments.fixtures).difference(writers):
        parser.error(f"unknown fixture {', '.join(unknown)}; choose from {', '.join(writers)}")
    out.mkdir(parents=True, exist_ok=True)
    out.with_name("interfaces").mkdir(exist_ok=True)
    for name, write in writers.items():
        if name in arguments.fixtures or not arguments.fixtures:
            write()


def write_one_node(program: Path, out: Path) -> None:
    """Writes each kind of backup, the Kafka APIs, a context, and the directory of a node that was killed."""
    with new_cluster(program, 1, "--voters=1") as cluster:
        folder = cluster.folder
        apis = sorted(kafka_state.api_versions(cluster))
        (out.parent / "interfaces/kafka.txt").write_text("\n".join(apis) + "\n")
        fill(cluster)
        (folder / "key").write_text(secrets.token_hex(32))
        cluster.ask("cluster", "backup", f"{folder}/backup")
        cluster.ask("cluster", "backup", f"{folder}/encrypted", f"--key-file={folder}/key")
        cluster.client_env["CHRONON_CONTEXTS"] = f"{folder}/saved-contexts.toml"
        cluster.ask("context", "set", "shop", "--server=127.0.0.1:1", "--nodes=127.0.0.1:2")
        files = ["backup", "encrypted", "key", "saved-contexts.toml", "tokens.json"]
        pack(folder, files, out / "backup.tar.xz")
        stop_and_pack(cluster, signal.SIGKILL, out / "one-node.tar.xz")


def write_raft(program: Path, out: Path) -> None:
    """Writes the directories of three Raft nodes that removed a fourth voter and shut down cleanly."""
    with new_cluster(program, 3, "--voters=1,2,3,4", "--consensus=raft") as cluster:
        cluster.ask("cluster", "remove", "4")
        fill(cluster)
        stop_and_pack(cluster, signal.SIGTERM, out / "raft.tar.xz")


def write_placement(program: Path, out: Path) -> None:
    """Writes the directories of three killed nodes that each hold only some of the groups."""
    with new_cluster(program, 3, "--voters=1,2,3") as cluster:
        settings = ["--replicas=2", "--replicas-per-node=6", "--replace-after=2h", "--move-rate=32MiB"]
        cluster.ask("cluster", "placement", *settings, "--zone=1=a,2=b,3=c")
        cluster.ask("topic", "create", "ledger", "--partitions=1", "--dedicated", "--consensus=raft")
        publish(cluster, "ledger", "entry", "--at=2125-01-01T00:00:00Z")
        wait_until("placement has settled", lambda: cluster.ask("cluster", "plan")["settled"])
        fill(cluster)
        stop_and_pack(cluster, signal.SIGKILL, out / "placement.tar.xz")


def stop_and_pack(cluster: Cluster, how: signal.Signals, archive: Path) -> None:
    cluster.wait_converged()
    for node in cluster.nodes:
        cluster.stop(node, how)
    pack(cluster.folder, [*(f"node-{node}" for node in cluster.nodes), "tokens.json"], archive)


def fill(cluster: Cluster) -> None:
    """Writes every kind of state twice: once into snapshots, once into the journal behind them."""
    write_state(cluster, "snapshot", first_account=1)
    tokens = write_tokens(cluster, "snapshot")
    force_snapshots(cluster)
    saved = saved_ops(cluster)
    write_state(cluster, "journal", first_account=3)
    tokens |= write_tokens(cluster, "journal")
    latest = saved_ops(cluster)
    # A node takes snapshots whenever it is idle, which one of several may be meanwhile.
    unchanged = sum(old == new for old, new in zip(saved, latest, strict=True))
    if unchanged < len(saved) // len(cluster.nodes):
        raise SystemExit(f"late snapshots cover the journal's state: ops {saved} became {latest}; run again")
    tokens["admin"] = cluster.ask("auth", "enable")
    cluster.client_env["CHRONON_TOKEN"] = tokens["admin"]["token"]
    (cluster.folder / "tokens.json").write_text(json.dumps(tokens))


def force_snapshots(cluster: Cluster) -> None:
    """Grows the journal until every replica has a snapshot. Zeros take no room in the fixture."""
    cluster.wait_converged()
    applied = [group["applied"] for report in cluster.reports() for group in report["groups"]]
    while any(saved < op for saved, op in zip(saved_ops(cluster), applied, strict=True)):
        cluster.ask("topic", "create", "filler", f"--partitions={len(cluster.nodes)}")
        for _ in range(FILLER_EVENTS):
            cluster.ask("publish", "filler", "-", stdin=bytes(FILLER_BYTES))
        cluster.ask("topic", "delete", "filler", "--confirm=filler")
        wait_until("the snapshots have ended", lambda: takes_no_snapshot(cluster))


def takes_no_snapshot(cluster: Cluster) -> bool:
    """An idle node shortens its journal after 10 s, and its peers follow 10 s later."""
    earlier = saved_ops(cluster)
    time.sleep(25)
    return saved_ops(cluster) == earlier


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
    write_webhooks(cluster, part)
    write_bounded_schedule(cluster, f"{part}-trials")
    write_split(cluster, f"{part}-split")
    write_jobs(cluster, part)
    write_tenant(cluster, part)
    kafka_state.write(cluster, part)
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
    limits += ["--retained=3000", "--dead=2000", f"--retain-age={CENTURY}", "--retain-bytes=9000000"]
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
    cluster.ask("consumers", "create", topic, "workers", "--max-attempts=5", "--ack-timeout=1h")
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
    options = [f"--secret={SECRET}", "--concurrency=3", "--post-timeout=45s", "--max-attempts=7"]
    options += ["--backoff=250ms", "--rate=50", "--breaker=4", "--ordered"]
    cluster.ask("endpoint", "set", hooks, "billing", "https://hooks.invalid/in", *options)
    publish(cluster, hooks, "unposted")
    cluster.ask("endpoint", "set", source, "copy", f"topic:{copies}")
    publish(cluster, source, "forwarded")
    wait_until(
        "the event is forwarded",
        lambda: cluster.ask("event", "show", source, "forwarded")["state"] == "PROCESSED",
    )


def write_webhooks(cluster: Cluster, part: str) -> None:
    """Schedules a single and a recurring webhook, and pauses an endpoint. Each has a custom header."""
    url = f"http://127.0.0.1:{WEBHOOK_PORT}/{part}"
    timings = {
        "single": ["--at=2125-01-01T00:00:00Z"],
        "daily": ["--every=1d", "--start=2125-01-01T00:00:00Z"],
    }
    for name, timing in timings.items():
        flags = [f"--id={part}-{name}", f"--header=X-Key: key of {name}", *timing]
        cluster.ask("webhook", f"{url}/{name}", f"payload of {name}", *flags)
    topic = f"{part}-headers"
    create_topic(cluster, topic)
    cluster.ask("endpoint", "set", topic, "shop", f"{url}/held", "--header=X-Key: key of held")
    cluster.ask("endpoint", "pause", topic, "shop")
    publish(cluster, topic, "held")


def write_bounded_schedule(cluster: Cluster, topic: str) -> None:
    create_topic(cluster, topic)
    bounds = ["--start=2125-01-01T00:00:00Z", "--end=2126-01-01T00:00:00Z", "--count=2"]
    publish(
        cluster,
        topic,
        "nudge",
        "--cron=0 9 * * *",
        *bounds,
        "--jitter=10m",
        "--catch-up=latest",
        "--grace=5m",
    )


def write_split(cluster: Cluster, topic: str) -> None:
    """Publishes before and after a split that moves keys, and gives more partitions than groups."""
    create_topic(cluster, topic, partitions=2)
    cluster.ask("consumers", "create", topic, "readers")
    for number in range(8):
        if number == 4:
            cluster.ask("topic", "split", topic, "--move-keys")
        publish(cluster, topic, f"e{number}", f"--key=k{number % 4}")


def write_jobs(cluster: Cluster, part: str) -> None:
    """Leaves a job in each state, a failure notice, and a schedule that skips overlaps."""
    topic = f"{part}-tasks"
    create_topic(cluster, topic)
    create_topic(cluster, f"{part}-notices")
    cluster.ask("consumers", "create", topic, "workers", "--ack-timeout=1h")
    limits = ["--concurrency=4", "--rate=1000/s", "--flow-concurrency=1", "--flow-rate=500/s"]
    limits += ["--attempt-timeout=2h", "--backoff-jitter=10", "--max-lost-leases=3"]
    cluster.ask("consumers", "limits", topic, "workers", *limits, f"--failure-topic={part}-notices")
    for name, ending in {
        "done": ["complete", "--result=42"],
        "failed": ["fail", "broken", "--stack=line 7"],
    }.items():
        publish(cluster, topic, name, "--max-attempts=1")
        [claimed] = cluster.ask("effect", "claim", topic, "workers", "--worker=ada", "--within=20s")
        cluster.ask("effect", ending[0], claimed["delivery"], *ending[1:])
    publish(cluster, topic, "stopped")
    cluster.ask("event", "cancel", topic, "stopped")
    publish(cluster, topic, "idle", "--priority=5", "--flow=zeta")
    options = ["--max-attempts=2", "--backoff=3s", "--max-backoff=9s", "--backoff-jitter=20"]
    publish(cluster, topic, "urgent", "--priority=1", "--flow=acme", "--attempt-timeout=3h", *options)
    publish(cluster, topic, "behind", "--priority=1", "--flow=acme")
    publish(cluster, topic, "alone", "--every=1d", "--start=2125-01-01T00:00:00Z", "--overlap=skip")
    wait_until("the notice is published", lambda: len(cluster.lines("replay", f"{part}-notices")) > 1)


def write_tenant(cluster: Cluster, part: str) -> None:
    """Schedules a tenant's webhook with a method and a secret, and gives an endpoint a filter."""
    url = f"http://127.0.0.1:{WEBHOOK_PORT}/{part}/tenant"
    flags = [f"--tenant={part}", "--method=PUT", f"--secret={SECRET}", "--at=2125-01-01T00:00:00Z"]
    cluster.ask("webhook", url, "payload of tenant", "--id=put", *flags)
    cluster.ask("endpoint", "set", f"{part}-notices", "eu", f"topic:{part}-copies", "--filter=region=eu")


def write_tokens(cluster: Cluster, part: str) -> dict[str, Any]:
    """Creates an identity, and returns a token of it in each state."""
    identity = f"{part}-shop"
    rights = [f"--publish={part}-order*", f"--read={part}-log", "--requests=1000", "--connections=50"]
    cluster.ask("identity", "set", identity, *rights, "--jwt")
    tokens = {
        f"{part}-{state}": cluster.ask("token", "create", identity, f"--expires={lifetime}")
        for state, lifetime in {"valid": CENTURY, "revoked": CENTURY, "expired": "1d"}.items()
    }
    cluster.ask("token", "revoke", tokens[f"{part}-revoked"]["id"])
    return tokens


def write_simulator_files(program: Path, revision: str, out: Path) -> None:
    """Packs the scenarios and seeds of the release, two saved runs, and results of swarms."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        export(revision, folder, "scenarios", "seeds", "sim/known.toml")
        (folder / "saved").mkdir()
        commands = [f"replay {seed} --save saved/{seed}.toml" for seed in (3, 5)]
        commands += [f"swarm --start 4 --seeds 2 --shard {shard}/2 --out swarm/{shard}" for shard in (1, 2)]
        for command in commands:
            subprocess.run([str(program), *command.split()], cwd=folder, check=True, capture_output=True)
        failing = f"swarm --start {FAILING_SEED} --seeds 1 --out swarm/failed"
        if subprocess.run([str(program), *failing.split()], cwd=folder, check=False).returncode not in (
            10,
            11,
        ):
            raise SystemExit(f"`chronon-sim {failing}` found no failure; change FAILING_SEED")
        pack(folder, ["saved", "scenarios", "seeds", "sim", "swarm"], out / "simulator.tar.xz")


if __name__ == "__main__":
    main()
