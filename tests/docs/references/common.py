"""Runs the programs, and turns their text into Markdown."""

import os
import re
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
COMMAND_SECONDS_MAX = 60
# Help shows the values of variables, so the programs get none of the caller's.
ENVIRONMENT = {"PATH": os.environ["PATH"]}


def run(program: Path, *arguments: str, status: int = 0, cwd: Path | None = None) -> str:
    """Returns all that a command prints. It must exit with `status`."""
    result = subprocess.run(
        [program, *arguments],
        cwd=cwd,
        env=ENVIRONMENT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_SECONDS_MAX,
        check=False,
    )
    if result.returncode != status:
        command = " ".join([program.name, *arguments])
        raise RuntimeError(f"`{command}` exited with {result.returncode}, not {status}:\n{result.stdout}")
    return result.stdout


def escape(text: str) -> str:
    """Keeps Markdown from reading emphasis or HTML into plain text. Code spans stay as they are."""
    return re.sub(r"(`[^`]*`)|([*<\\])", lambda match: match[1] or "\\" + match[2], text)


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(escape(cell).replace("|", "\\|") for cell in cells) + " |"

    return "\n".join([line(headings), "|---" * len(headings) + "|", *map(line, rows)])
