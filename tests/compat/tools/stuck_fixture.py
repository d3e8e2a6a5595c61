"""Writes the directories of a cluster that is stuck at schema 2, and was killed during the edit of a schedule.

Two nodes of the Raft fixture of 0.2.0 are upgraded, and the third stays away. tests/compat/stored.rs
states what the schedule must fire.
"""

import json
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from children import scratch
from fixtures import create_topic, pack
from nodes import REPOSITORY, WRITTEN_AT, Cluster, Failure, clock_set_to, wait_until

EARLIER = REPOSITORY / "tests/compat/4845303/data/raft.tar.xz"
# The steps of an edit are then far enough apart for a kill between them.
LINK_DELAY_SECONDS = 0.06
INSTANTS = 600


def write_stuck(program: Path, out: Path) -> None:
    clock = clock_set_to(WRITTEN_AT + timedelta(hours=1))
    with scratch() as folder, Cluster(program, folder, 3, clock) as cluster:
        subprocess.run(["tar", "-xmJf", EARLIER, "-C", folder], check=True)
        tokens = json.loads((folder / "tokens.json").read_text())
        cluster.client_env["CHRONON_TOKEN"] = tokens["admin"]["token"]
        start_two(cluster)
        create_topic(cluster, "ticks")
        start = datetime.fromtimestamp(int(time.time()) + int(clock["FAKETIME"]) + 8, UTC)
        end = start + timedelta(milliseconds=100 * (INSTANTS - 1))
        declaration = ["publish", "ticks", "--id=tick", "--every=100ms"]
        declaration += [f"--start={start:%FT%TZ}", f"--end={end:%FT%T.%fZ}"]
        # This policy has no plan ahead, so the commit of an edit passes some instants.
        cluster.ask(*declaration, "--catch-up=skip", "--grace=1h", "before")
        wait_until("the schedule fires", lambda: len(cluster.lines("replay", "ticks")) > 1)
        schemas = {group["schema"] for report in cluster.reports() for group in report["groups"][3:]}
        if schemas != {2}:
            raise Failure(f"the groups have the schemas {schemas}")
        kill_after_commit(cluster, [*declaration, "--catch-up=all", "after"])
        # With these, the two nodes would keep the time that was set back, and disagree with the third.
        for anchor in folder.glob("node-*/clock-anchor"):
            anchor.unlink()
        pack(folder, ["node-1", "node-2", "node-3", "tokens.json"], out / "schema-2.tar.xz")


def start_two(cluster: Cluster) -> None:
    addresses = {node: cluster.nodes[node].address("peers-listen") for node in cluster.nodes}
    for node, other in [(1, 2), (2, 1)]:
        peers = addresses | {other: delayed(addresses[other])}
        cluster.nodes[node].flags = ("--peers=" + ",".join(f"{id}={at}" for id, at in peers.items()),)
        cluster.nodes[node].start()
        cluster.running.add(node)
    cluster.client_env["CHRONON_SERVER"] = f"http://{cluster.nodes[1].address('grpc')}"
    cluster.wait_ready()


def kill_after_commit(cluster: Cluster, edit: list[str]) -> None:
    def is_unchanged() -> bool:
        [schedule] = cluster.ask("schedule", "recurring", "ticks")
        return bool(schedule["options"]["catch_up"] == "skip")

    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(cluster.ask, *edit, "--timeout=20s")
        while is_unchanged() and not call.done():
            pass
        was_open = not call.done()
        for node in (1, 2):
            cluster.stop(node, signal.SIGKILL)
    if not was_open or not call.exception():
        raise Failure(f"the edit has ended before the kill, with {call.exception()}; run again")


def delayed(target: str) -> str:
    """Returns an address that passes connections on to `target`, slowly. It lasts as long as the process."""
    host, port = target.split(":")
    listener = socket.create_server((host, 0))

    def copy(source: socket.socket, sink: socket.socket) -> None:
        # A reset ends the link like a close.
        with suppress(OSError), source:
            while source.recv(1, socket.MSG_PEEK):
                time.sleep(LINK_DELAY_SECONDS)
                sink.sendall(source.recv(1 << 20))

    def accept() -> None:
        while True:
            near, _ = listener.accept()
            try:
                far = socket.create_connection((host, int(port)))
            except ConnectionRefusedError:
                near.close()
                continue
            for ends in [(near, far), (far, near)]:
                threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"{host}:{listener.getsockname()[1]}"
