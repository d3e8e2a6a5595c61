"""Runs the servers that Chronon is compared with."""

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

from children import spawn
from ports import HOST

# The limit for a server's start and for each response.
TIMEOUT_S = 60

T = TypeVar("T")


class Failure(Exception):
    """A measurement could not be taken."""


@contextmanager
def scratch(parent: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="chronon-bench-", dir=parent) as folder:
        yield Path(folder).resolve()


@contextmanager
def server(command: list[str], log: Path, user: str | None = None) -> Iterator[None]:
    """Runs a server, and prints the end of its log if the measurement fails."""
    with log.open("w") as output, spawn(command, stdout=output, stderr=output, user=user) as process:
        try:
            yield
        except (Failure, OSError):
            print(*log.read_text().splitlines()[-5:], sep="\n", file=sys.stderr)
            raise
        finally:
            process.kill()


def retry(what: str, attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return attempt()
        except (Failure, OSError) as error:
            if time.monotonic() > deadline:
                raise Failure(f"{what} is not ready after {TIMEOUT_S} s: {error}") from error
            time.sleep(0.2)


def run(command: list[str], **options: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise Failure(f"{command[0]} failed: {done.stderr.strip() or done.stdout.strip()}")
    return str(done.stdout)


def require(program: str, package: str) -> str:
    # Debian installs nats-server in /usr/sbin, which is not in every user's path.
    path = shutil.which(program) or shutil.which(program, path="/usr/sbin")
    if path is None:
        raise Failure(f"{program} is missing; install it with `apt-get install {package}`")
    return path


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is less than 1")
    return int(text)


def redis_command(port: int, folder: Path) -> list[str]:
    """Returns the command for a Redis server that syncs its log before each reply."""
    command = ["redis-server", "--bind", HOST, "--port", str(port), "--dir", str(folder), "--save", ""]
    return [*command, "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]
