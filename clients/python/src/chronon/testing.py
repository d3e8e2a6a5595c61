"""Runs a temporary development node for tests."""

import json
import os
import shutil
import subprocess
import tempfile
import time
import weakref
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import datetime
from importlib import metadata
from pathlib import Path
from typing import Self

from ._async.client import AsyncChronon
from ._core.forks import Process, current_process
from ._core.values import Span
from ._sync.client import Chronon

_START_SECONDS_MAX = 60


class DevNode:
    """Starts `chronon serve --dev` on free loopback ports. `close` stops it and deletes its data.

    Args:
        binary: The program. The default is `CHRONON_BINARY`, then the `chronon-bin` wheel, then the `PATH`.
        args: Further arguments of `chronon serve`.
    """

    url: str
    client: Chronon
    """A client of this node, which is closed with it."""

    def __init__(self, binary: str | os.PathLike[str] | None = None, args: Sequence[str] = ()) -> None:
        name = os.fspath(binary or os.environ.get("CHRONON_BINARY") or _find_packaged() or "chronon")
        program = shutil.which(name)
        if program is None:
            remedy = "set CHRONON_BINARY to its path, or install the file chronon_bin-*.whl"
            raise FileNotFoundError(f"cannot find the program {name!r}; {remedy}")
        self._owner = current_process()
        with ExitStack() as stack:
            self._directory = Path(tempfile.mkdtemp(prefix="chronon-"))
            stack.callback(weakref.finalize(self, _remove, self._directory, self._owner))
            self._process = stack.enter_context(self._spawn(program, args))
            stack.callback(self._process.kill)
            self.url = f"http://{self._address()}"
            self.client = stack.enter_context(
                Chronon(self.url, token="", retry_for=_START_SECONDS_MAX, trust_env=False)
            )
            # This call is retried until the node serves.
            self.client.topics.list()
            self._stack = stack.pop_all()

    def async_client(self) -> AsyncChronon:
        """Returns a new asyncio client of this node, for `async with`."""
        return AsyncChronon(self.url, token="", trust_env=False)

    def advance(self, by: Span, *, patience: Span | None = None) -> datetime:
        """Moves the time forward. Returns it once all that falls due has happened."""
        return self.client.clock.advance(by, patience=patience)

    def now(self) -> datetime:
        """Returns the node's time."""
        return self.client.clock.now()

    def log(self) -> str:
        """Returns the node's log so far."""
        return (self._directory / "log").read_text(errors="replace")

    def close(self) -> None:
        if current_process() == self._owner:
            self._stack.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _spawn(self, program: str, args: Sequence[str]) -> subprocess.Popen[bytes]:
        command = [program, "serve", "--dev", "--json", "--data-dir", str(self._directory / "data"), *args]
        for port in ("--http", "--grpc", "--requests"):
            command += [port, "127.0.0.1:0"]
        # The settings of a real cluster must not reach the node.
        env = {name: value for name, value in os.environ.items() if not name.startswith("CHRONON_")}
        with open(self._directory / "out", "wb") as out, open(self._directory / "log", "wb") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=log, env=env)

    def _address(self) -> str:
        deadline = time.monotonic() + _START_SECONDS_MAX
        while self._process.poll() is None and time.monotonic() < deadline:
            line, newline, _ = (self._directory / "out").read_text().partition("\n")
            if newline:
                return str(json.loads(line)["http"])
            time.sleep(0.01)
        raise RuntimeError(f"the node did not start:\n{self.log()}")


def _find_packaged() -> Path | None:
    """Returns the program of the `chronon-bin` wheel, whose folder need not be on the `PATH`."""
    try:
        package = metadata.distribution("chronon-bin")
    except metadata.PackageNotFoundError:
        return None
    recorded = [str(file) for file in package.files or () if file.name == "chronon"]
    # `pip install --target` moves the program to bin/, but records the place that it had before.
    for candidate in ("bin/chronon", *recorded):
        program = Path(str(package.locate_file(candidate)))
        if program.is_file():
            return program
    return None


def _remove(directory: Path, owner: Process) -> None:
    """Deletes the node's data. A forked child runs this at its exit too, and must leave them."""
    if current_process() == owner:
        shutil.rmtree(directory)
