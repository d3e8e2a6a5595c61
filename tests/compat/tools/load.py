"""Clients that load a real cluster, and check that it loses nothing that it has acknowledged."""

import itertools
import json
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

from children import spawn
from nodes import WAIT_SECONDS_MAX, Cluster, Failure, wait_until
from waiting import slowdown

TOPIC = "orders"
GROUP = "billing"
# The default of `clock_tolerance_ms`: an event may be early by that much and no more.
EARLY_MS_MAX = 500
# Each stage serves at least this much. Replicas compare digests every two seconds.
STAGE_ROUNDS_MIN = 10
STAGE_SECONDS_MIN = 6


class Load:
    """Clients that run until told to stop, and the history of what was acknowledged to them."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.stopping = threading.Event()
        self.due_ms: dict[str, int] = {}
        self.to_deliver: set[str] = set()
        self.to_keep: set[str] = set()
        self.cancelled: set[str] = set()
        self.registers: dict[str, str] = {}
        self.first_delivery_ms: dict[str, int] = {}
        self.writers = [self.publish_now, self.publish_timer, self.cancel, self.write_register]
        self.rounds = [0] * len(self.writers)

    def write(self, writer: int) -> None:
        for number in itertools.count():
            if self.stopping.is_set():
                return
            began = time.monotonic()
            self.writers[writer](number)
            self.rounds[writer] += 1
            # Each command is a process. Writers that never rest would starve the nodes.
            self.stopping.wait(min(time.monotonic() - began, 1))

    def publish_now(self, number: int) -> None:
        self.to_deliver.add(self.publish(f"now-{number}", delay_ms=0))

    def publish_timer(self, number: int) -> None:
        self.to_deliver.add(self.publish(f"timer-{number}", delay_ms=1000 + number % 10 * 1000))
        self.to_keep.add(self.publish(f"tomorrow-{number}", delay_ms=86_400_000))

    def cancel(self, number: int) -> None:
        name = self.publish(f"cancelled-{number}", delay_ms=5000 * slowdown())
        try:
            self.cluster.ask("schedule", "cancel", TOPIC, name)
        except Failure as error:
            # The event fell due first, or the answer was lost: either fate is correct.
            print(f"not acknowledged: {error}")
        else:
            self.cancelled.add(name)

    def write_register(self, number: int) -> None:
        key, value = f"key-{number}", f"value-{number}"
        self.cluster.retry("kv", "set", key, value)
        self.registers[key] = value

    def publish(self, name: str, delay_ms: int) -> str:
        self.due_ms[name] = now_ms() + delay_ms
        due = datetime.fromtimestamp(self.due_ms[name] / 1000, UTC)
        self.cluster.retry("publish", TOPIC, f"payload of {name}", f"--id={name}", f"--at={due:%FT%T.%fZ}")
        return name

    def consume(self, subscriber: "subprocess.Popen[bytes]") -> None:
        assert subscriber.stdout is not None
        for line in subscriber.stdout:
            arrived_ms, delivery = now_ms(), json.loads(line)
            name = delivery["id"]
            if name not in self.due_ms or delivery["payload"] != f"payload of {name}":
                raise Failure(f"a delivery was never published: {delivery}")
            self.first_delivery_ms.setdefault(name, arrived_ms)


@contextmanager
def under_load(cluster: Cluster, *topic_flags: str) -> Iterator[Callable[[], None]]:
    """Runs the clients, and checks their history at the end. Yields a wait for their progress."""
    cluster.ask("topic", "create", TOPIC, *topic_flags)
    cluster.ask("consumers", "create", TOPIC, GROUP, "--ack-timeout=5s")
    load = Load(cluster)
    subscribe = [str(cluster.client), "-o", "json", "subscribe", TOPIC, f"--group={GROUP}"]
    with (
        spawn(subscribe, env=cluster.client_env, stdout=subprocess.PIPE) as subscriber,
        ThreadPoolExecutor(len(load.writers) + 1) as pool,
    ):
        try:
            writers = [pool.submit(load.write, writer) for writer in range(len(load.writers))]
            consumer = pool.submit(load.consume, subscriber)
            clients = [*writers, consumer]
            serve(load, clients)
            yield lambda: serve(load, clients)
            load.stopping.set()
            for writer in writers:
                writer.result(WAIT_SECONDS_MAX)
            drain(load, consumer)
        finally:
            load.stopping.set()
            subscriber.kill()
    consumer.result()
    verify(load)


def serve(load: Load, clients: list[Future[None]]) -> None:
    """Lets the cluster serve every kind of client for a while."""
    goals = [rounds + STAGE_ROUNDS_MIN for rounds in load.rounds]
    delivered = len(load.first_delivery_ms)
    end = time.monotonic() + STAGE_SECONDS_MIN

    def has_served() -> bool:
        has_written = all(done >= goal for done, goal in zip(load.rounds, goals, strict=True))
        return has_written and len(load.first_delivery_ms) > delivered and time.monotonic() > end

    wait_healthy(load, clients, "every client makes progress", has_served)


def drain(load: Load, consumer: Future[None]) -> None:
    """Waits for every due event, and until each cancelled one would have arrived."""
    last_due_ms = max(due for name, due in load.due_ms.items() if name not in load.to_keep)

    def is_drained() -> bool:
        if now_ms() < last_due_ms + 1000 or not load.to_deliver.issubset(load.first_delivery_ms):
            return False
        return bool(load.cluster.retry("consumers", "describe", TOPIC, GROUP)[-1]["lag"] == 0)

    wait_healthy(load, [consumer], "every acknowledged event is delivered", is_drained)


def wait_healthy(load: Load, clients: list[Future[None]], what: str, holds: Callable[[], bool]) -> None:
    def step() -> bool:
        check_health(load.cluster.reports())
        for client in clients:
            if client.done():
                raise Failure(f"a client ended early: {client.exception()}")
        return holds()

    wait_until(what, step)


def check_health(reports: list[Any]) -> None:
    for report in reports:
        for group in report["groups"]:
            if group["halted"] is not None or group["differs_at"] is not None:
                raise Failure(f"a replica on node {report['node']} halted or diverged: {group}")


def verify(load: Load) -> None:
    cluster, arrivals = load.cluster, load.first_delivery_ms
    scheduled = {row["id"]: row["due"] for row in cluster.retry("schedule", "list", TOPIC)[-1]}
    faults = {
        "early": [name for name, at in arrivals.items() if at < load.due_ms[name] - EARLY_MS_MAX],
        "delivered though cancelled": [name for name in load.cancelled if name in arrivals],
        "timers lost or moved": [n for n in load.to_keep if scheduled.get(n) != load.due_ms[n]],
        "registers lost": [
            key for key, value in load.registers.items() if cluster.ask("kv", "get", key)["value"] != value
        ],
    }
    for fault, names in faults.items():
        if names:
            raise Failure(f"{fault}: {len(names)}, such as {sorted(names)[:10]}")
    if not load.cancelled:
        raise Failure("no cancellation was acknowledged, so none was checked")
    cluster.wait_converged()
    check_health([report for report in cluster.ask("status") if "groups" in report])
    print(
        f"nothing lost: {len(load.to_deliver)} events delivered, {len(load.to_keep)} timers "
        f"kept, {len(load.cancelled)} cancellations, {len(load.registers)} register writes"
    )


def now_ms() -> int:
    return time.time_ns() // 1_000_000
