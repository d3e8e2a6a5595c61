"""A cluster whose nodes start and stop one by one, driven through the command line."""

import json
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self

from clocks import clock_ahead
from launcher import ENVIRONMENT, Node, peers_flag
from waiting import slowdown, until

REPOSITORY = Path(__file__).resolve().parents[3]
WAIT_SECONDS_MAX = 120
ANSWER_SECONDS_MAX = 30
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
        env = ENVIRONMENT | dict(env)
        self.nodes = {
            id: Node(client, id=id, folder=folder, env=env, listeners=more_listeners)
            for id in range(1, size + 1)
        }
        self.running: set[int] = set()
        self.client_env = env | {
            "CHRONON_NODES": ",".join(node.address("requests") for node in self.nodes.values()),
            "CHRONON_SERVER": ",".join(f"http://{node.address('grpc')}" for node in self.nodes.values()),
            "CHRONON_TIMEOUT": str(ANSWER_SECONDS_MAX),
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for node in self.nodes.values():
            node.__exit__(failure)

    def format(self, *flags: str) -> None:
        for node in self.nodes.values():
            node.format(*flags)

    def start(self, node: int, program: Path, known: range | None = None) -> None:
        """Starts a node that has the addresses of the `known` nodes, or of all."""
        self.nodes[node].binary = program
        self.nodes[node].flags = (peers_flag((peer, self.nodes[peer]) for peer in known or self.nodes),)
        self.nodes[node].start()
        self.running.add(node)

    def start_all(self) -> None:
        """Starts every node with the client's binary, and waits until all are ready."""
        for node in self.nodes:
            self.start(node, self.client)
        self.wait_ready()

    def stop(self, node: int, how: signal.Signals) -> int:
        """Signals a node and returns its exit status."""
        self.running.remove(node)
        return self.nodes[node].stop(how)

    def lines(self, *arguments: str, stdin: bytes = b"", client: Path | None = None) -> list[Any]:
        """Runs a client command and returns the JSON values that it prints."""
        command = [str(client or self.client), "-o", "json", *arguments]
        done = subprocess.run(
            command,
            env=self.client_env | {"CHRONON_TIMEOUT": str(ANSWER_SECONDS_MAX * slowdown())},
            input=stdin,
            capture_output=True,
            timeout=WAIT_SECONDS_MAX * slowdown(),
            check=False,
        )
        if done.returncode != 0:
            raise Failure(f"chronon {' '.join(arguments)}: {done.stderr.decode().strip()}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    def ask(self, *arguments: str, stdin: bytes = b"") -> Any:
        """Runs a client command and returns the last JSON value that it prints."""
        return self.lines(*arguments, stdin=stdin)[-1]

    def retry(self, *arguments: str) -> list[Any]:
        """Repeats an idempotent command until it succeeds. A client gives up on a node that stalls."""
        values: list[Any] = []

        def succeeds() -> bool:
            try:
                values.extend(self.lines(*arguments))
            except Failure as error:
                print(f"retrying: {error}")
                return False
            return True

        wait_until(" ".join(arguments), succeeds)
        return values

    def reports(self) -> list[Any]:
        """Returns the status of each running node, or nothing while one of them does not answer."""
        for node in self.running:
            self.nodes[node].require_running()
        try:
            reports: list[Any] = self.ask("status")
        except Failure:
            return []
        reports = [report for report in reports if "groups" in report]
        return reports if len(reports) == len(self.running) else []

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            reports = self.reports()
            return bool(reports) and all(report["ready"] for report in reports)

        for node in self.running:
            self.nodes[node].wait_ready()
        wait_until("every node is ready", is_ready)

    def wait_converged(self) -> None:
        def has_converged() -> bool:
            groups = [group for report in self.reports() for group in report["groups"]]
            states = {(group["group"], group["applied"], group["digest"]) for group in groups}
            return len(states) == len({group["group"] for group in groups}) > 0

        wait_until("all replicas have the same digests", has_converged)


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    # Most probes start a process.
    until(holds, what, WAIT_SECONDS_MAX, pause=0.5 * slowdown())


def clock_set_to(moment: datetime) -> dict[str, str]:
    """Returns the variables under which a process's wall clock runs on from `moment`."""
    return clock_ahead(moment.timestamp() - time.time())


def export(revision: str, into: Path, *paths: str) -> None:
    """Writes the files of a commit into a folder: all of them, or those under `paths`."""
    command = ["git", "-C", str(REPOSITORY), "archive", revision, *paths]
    archive = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    # With the times of their commit, Cargo could mistake the files of one release for those of another.
    subprocess.run(["tar", "-xm", "-C", str(into)], input=archive, check=True)
