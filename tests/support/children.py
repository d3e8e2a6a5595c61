"""Child processes and temporary folders that end with this process, even if it is killed.

The children join the process group of a shell that reads a pipe from this process. At the end of the pipe,
the shell deletes the folders and kills its own group.
"""

import atexit
import functools
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# An orphaned group with a stopped member gets SIGHUP.
GUARD_SCRIPT = 'trap "" HUP; read line; rm -rf -- "$1"; kill -s KILL 0'


@dataclass(frozen=True)
class Guard:
    process_group: int
    folder: str


def spawn(command: Sequence[str | Path], **options: Any) -> subprocess.Popen[bytes]:
    """Starts a process with the options of `subprocess.Popen`."""
    options.setdefault("stdin", subprocess.DEVNULL)
    return subprocess.Popen(command, process_group=_guard().process_group, **options)


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=_guard().folder) as folder:
        yield Path(folder)


@functools.cache
def _guard() -> Guard:
    folder = tempfile.mkdtemp(prefix="chronon-test-")
    command = ["sh", "-c", GUARD_SCRIPT, "guard", folder]
    shell = subprocess.Popen(command, stdin=subprocess.PIPE, process_group=0)
    atexit.register(shell.communicate)
    return Guard(shell.pid, folder)
