"""Runs nodes and clusters on loopback, for the Python tests and benchmarks."""

import http.client
import os
import re
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Self

from children import scratch, spawn
from ports import HOST, release_port, reserve_port
from waiting import until

# No node or command may use the servers, credentials or collector of the person who runs it.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("CHRONON_", "OTEL_", "AWS_"))
}
# The stored directories of tests/compat have this id.
CLUSTER_ID = "10ca1"
# The limit for a node's start, for its stop, and for the answer to a probe.
SECONDS_MAX = 120


class Node:
    """One node. It keeps its ports and its data across restarts, until it is closed."""

    process: subprocess.Popen[bytes]

    def __init__(
        self,
        binary: str | Path,
        *flags: str | Path,
        id: int | None = None,
        folder: Path | None = None,
        env: Mapping[str, str] = ENVIRONMENT,
        listeners: Sequence[str] = (),
    ) -> None:
        """Prepares a node, which is a development node if it has no `id`. `listeners` names more ports."""
        self.binary = binary
        self.flags = flags
        self.env = dict(env)
        self._resources = ExitStack()
        self.folder = folder or self._resources.enter_context(scratch())
        self.data_dir = self.folder / f"node-{id or 1}"
        self.log = self.data_dir.with_suffix(".log")
        self._identity = [f"--data-dir={self.data_dir}"]
        names = ["requests", "http", "grpc", *listeners]
        if id is None:
            self._identity.append("--dev")
            # A development node would take port 9092. The flag --kafka overrides this variable.
            self.env["CHRONON_KAFKA"] = "off"
        else:
            self._identity += [f"--cluster={CLUSTER_ID}", f"--node={id}"]
            names.append("peers-listen")
        self.ports = {name: reserve_port() for name in names}
        for port in self.ports.values():
            self._resources.callback(release_port, port)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure and self.log.exists():
            print(f"--- {self.log.name}\n{self._log_tail()}", file=sys.stderr)
        self.close()

    def close(self) -> None:
        self._resources.close()

    def format(self, *flags: str) -> None:
        command = [self.binary, "format", *self._identity, *flags]
        done = subprocess.run(command, env=self.env, capture_output=True, timeout=SECONDS_MAX, check=False)
        assert done.returncode == 0, done.stderr.decode()

    def start(self, wrapper: Sequence[str] = (), stdout: int | None = None) -> None:
        """Starts the node under a `wrapper` such as valgrind. By default, all output goes to the log."""
        listeners = [f"--{name}={self.address(name)}" for name in self.ports]
        command = [*wrapper, self.binary, "serve", *self._identity, *listeners, *self.flags]
        with self.log.open("ab") as log:
            self.process = spawn(command, env=self.env, stdout=stdout or log, stderr=log)
        self._resources.callback(self.process.wait)
        self._resources.callback(self.process.kill)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Signals the node and returns its exit status."""
        self.process.send_signal(how)
        return self.process.wait(SECONDS_MAX)

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def address(self, name: str) -> str:
        """Returns a reserved address, or the one that the node has chosen for a flag with port 0."""
        if name in self.ports:
            return f"{HOST}:{self.ports[name]}"

        def logged() -> list[str]:
            self.require_running()
            return re.findall(rf" serving .*\b{name}=(\S+)\s", self.log.read_text())

        return until(logged, f"the node logs its {name} address")[-1]

    def require_running(self) -> None:
        status = self.process.poll()
        assert status is None, f"{self.data_dir.name} exited with {status}:\n{self._log_tail()}"

    def is_ready(self, tls: ssl.SSLContext | None = None) -> bool:
        self.require_running()
        address = self.address("http")
        probe = (
            http.client.HTTPSConnection(address, timeout=SECONDS_MAX, context=tls)
            if tls
            else http.client.HTTPConnection(address, timeout=SECONDS_MAX)
        )
        with closing(probe):
            try:
                probe.request("GET", "/readyz")
                return probe.getresponse().status == 200
            except ConnectionError:
                return False

    def wait_ready(self, tls: ssl.SSLContext | None = None) -> None:
        until(lambda: self.is_ready(tls), f"{self.data_dir.name} is ready", SECONDS_MAX)

    def _log_tail(self) -> str:
        return self.log.read_text()[-4000:]


def peers_flag(nodes: Iterable[tuple[int, Node]]) -> str:
    return "--peers=" + ",".join(f"{id}={node.address('peers-listen')}" for id, node in nodes)


@contextmanager
def dev_node(binary: str | Path, *flags: str) -> Iterator[Node]:
    """Yields a ready development node."""
    with Node(binary, *flags) as node:
        node.start()
        node.wait_ready()
        yield node


@contextmanager
def cluster(
    binary: str | Path,
    size: int,
    *flags: str,
    format_flags: Sequence[str] = (),
    listeners: Sequence[str] = (),
    absent: int = 0,
) -> Iterator[list[Node]]:
    """Yields the ready nodes of a new cluster, from node 1 on. The last `absent` voters never start."""
    with ExitStack() as stack:
        ids = range(1, size + 1)
        voters = [stack.enter_context(Node(binary, id=id, listeners=listeners)) for id in ids]
        nodes = voters[: size - absent]
        for node in nodes:
            node.format(f"--voters={','.join(map(str, ids))}", *format_flags)
            node.flags = (peers_flag(enumerate(voters, 1)), *flags)
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_ready()
        yield nodes
