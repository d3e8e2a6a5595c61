"""Runs the tools of a build, and reports their failures."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path


class BuildError(Exception):
    """A failure whose message is meant for the user."""


def require(tool: str, remedy: str) -> None:
    if shutil.which(tool) is None:
        raise BuildError(f"{tool} is not on the PATH; {remedy}")


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Returns the command's untranslated output. Its standard error goes to the user."""
    env = {**os.environ, "LC_ALL": "C"}
    result = subprocess.run(command, cwd=cwd, env=env, stdout=subprocess.PIPE, encoding="utf-8", check=False)
    if result.returncode != 0:
        # Cargo's output is a long list of artifacts, and it reports errors on standard error.
        lines = [line for line in result.stdout.splitlines() if not line.startswith("{")]
        summary = f"`{shlex.join(map(str, command))}` exited with status {result.returncode}"
        raise BuildError("\n".join([summary, *lines]))
    return result.stdout
