"""Real Chronon processes on loopback, driven through the command line."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self

REPOSITORY = Path(__file__).resolve().parents[3]
# The Rust tests start the stored directories under this id (`local_cluster::CLUSTER`).
CLUSTER_ID = "10ca1"
WAIT_SECONDS_MAX = 120
# Below the range of ephemeral ports, so that a restarting node finds its ports free.
PORTS = range(12_000, 20_000)
LISTENERS = ("requests", "peers-listen", "http", "grpc")
# The time on the clocks of the nodes that write fixtures.
WRITTEN_AT = datetime(2025, 1, 1, tzinfo=UTC)


class Failure(Exception):
    """A command failed, or a check did not hold."""


class Cluster:
    """Nodes 1 to `size` under `folder`. Leaving the `with` block kills those that still run."""

    def __init__(
        self, client: Path, folder: Path, size: int, env: Mapping[str, str], *more_listeners: str
    ) -> None:
        self.client = client
        self.folder = folder
        self.nodes = range(1, size + 1)
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("CHRONON_")}
        self.env = inherited | dict(env)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        listeners = LISTENERS + more_listeners
        ports = iter(free_ports(len(listeners) * size))
        self.addresses = {
            node: {name: f"127.0.0.1:{next(ports)}" for name in listeners} for node in self.nodes
        }
        self.client_env = self.env | {
            "CHRONON_NODES": ",".join(of["requests"] for of in self.addresses.values()),
            "CHRONON_SERVER": ",".join(f"http://{of['grpc']}" for of in self.addresses.values()),
            "CHRONON_TIMEOUT": "30",
            "CHRONON_WAIT": "30s",
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for log in sorted(self.folder.glob("*.log")) if failure else []:
            print(f"--- {log.name}\n{log.read_text()[-4000:]}", file=sys.stderr)
        for node in list(self.processes):
            self.stop(node, signal.SIGKILL)

    def data_dir(self, node: int) -> Path:
        return self.folder / f"node-{node}"

    def identity(self, node: int) -> list[str]:
        return [f"--data-dir={self.data_dir(node)}", f"--cluster={CLUSTER_ID}", f"--node={node}"]

    def format(self, *flags: str) -> None:
        for node in self.nodes:
            self.ask("format", *self.identity(node), *flags)

    def start(self, node: int, program: Path, known: range | None = None) -> None:
        """Starts a node that has the addresses of the `known` nodes, or of all."""
        peers = ",".join(f"{peer}={self.addresses[peer]['peers-listen']}" for peer in known or self.nodes)
        listeners = [f"--{name}={address}" for name, address in self.addresses[node].items()]
        command = [str(program), "serve", *self.identity(node), *listeners, f"--peers={peers}"]
        with (self.folder / f"node-{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(command, env=self.env, stdout=log, stderr=log)

    def start_all(self) -> None:
        """Starts every node with the client's binary, and waits until all are ready."""
        for node in self.nodes:
            self.start(node, self.client)
        self.wait_ready()

    def stop(self, node: int, how: signal.Signals) -> int:
        """Signals a node and returns its exit status."""
        process = self.processes[node]
        process.send_signal(how)
        status = process.wait(WAIT_SECONDS_MAX)
        del self.processes[node]
        return status

    def lines(self, *arguments: str, stdin: bytes = b"", client: Path | None = None) -> list[Any]:
        """Runs a client command and returns the JSON values that it prints."""
        command = [str(client or self.client), "-o", "json", *arguments]
        done = subprocess.run(
            command,
            env=self.client_env,
            input=stdin,
            capture_output=True,
            timeout=WAIT_SECONDS_MAX,
            check=False,
        )
        if done.returncode != 0:
            raise Failure(f"chronon {' '.join(arguments)}: {done.stderr.decode().strip()}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    def ask(self, *arguments: str, stdin: bytes = b"") -> Any:
        """Runs a client command and returns the last JSON value that it prints."""
        return self.lines(*arguments, stdin=stdin)[-1]

    def reports(self) -> list[Any]:
        """Returns the status of each running node, or nothing while one of them does not answer."""
        for node, process in self.processes.items():
            if process.poll() is not None:
                log = (self.folder / f"node-{node}.log").read_text()
                raise Failure(f"node {node} exited with {process.returncode}:\n{log[-4000:]}")
        try:
            reports: list[Any] = self.ask("status")
        except Failure:
            return []
        reports = [report for report in reports if "groups" in report]
        return reports if len(reports) == len(self.processes) else []

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            reports = self.reports()
            return bool(reports) and all(report["ready"] for report in reports)

        wait_until("every node is ready", is_ready)

    def wait_converged(self) -> None:
        def has_converged() -> bool:
            groups = [group for report in self.reports() for group in report["groups"]]
            states = {(group["group"], group["applied"], group["digest"]) for group in groups}
            return len(states) == len({group["group"] for group in groups}) > 0

        wait_until("all replicas have the same digests", has_converged)


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"not within {WAIT_SECONDS_MAX} s: {what}")
        time.sleep(0.2)


def clock_set_to(moment: datetime) -> dict[str, str]:
    """Returns the variables under which a process's wall clock runs on from `moment`."""
    command = ["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
    return {
        "LD_PRELOAD": subprocess.check_output(command, text=True).strip(),
        "FAKETIME": f"{moment.timestamp() - time.time():+.0f}",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }


def free_ports(count: int) -> list[int]:
    """Finds unused ports. Each process starts its search at a different one."""
    found: list[int] = []
    first = os.getpid() * count
    with ExitStack() as held:
        for step in range(len(PORTS)):
            port = PORTS[(first + step) % len(PORTS)]
            try:
                held.enter_context(socket.create_server(("127.0.0.1", port)))
            except OSError:
                continue
            found.append(port)
            if len(found) == count:
                return found
    raise Failure(f"fewer than {count} ports from {PORTS.start} to {PORTS.stop} are free")


def export(revision: str, into: Path, *paths: str) -> None:
    """Writes the files of a commit into a folder: all of them, or those under `paths`."""
    command = ["git", "-C", str(REPOSITORY), "archive", revision, *paths]
    archive = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", str(into)], input=archive, check=True)
