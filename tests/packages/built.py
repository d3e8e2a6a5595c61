"""Provides the packages under test, and builds each at most once."""

import functools
import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUILD = (sys.executable, ROOT / "deploy/packaging/build.py")
SECONDS_MAX = 300

# run.py sets these.
BINARIES = Path()
GIVEN: Path | None = None
SCRATCH = Path()


@functools.cache
def programs(kind: str) -> Path:
    patterns = {"wheel": "chronon_bin-*.whl", "npm": "chronon-bin-*.tgz", "archive": "chronon-v*.tar.gz"}
    if GIVEN is None:
        require_readelf()
        output(*BUILD, "--only", kind, "--binaries", BINARIES, "--compression", "0", "--out", SCRATCH)
    return find(patterns[kind])


@functools.cache
def client(language: str) -> Path:
    patterns = {"python": "chronon_client-*.whl", "typescript": "chronon-client-*.tgz"}
    if GIVEN is None:
        prepared = attempt(ROOT / "clients/check", "--list", language)
        if prepared.returncode == 0 and not os.environ.get("CHRONON_FULL"):
            return Path(prepared.stdout.strip())
        output(*BUILD, "--only", f"{language}-client", "--out", SCRATCH)
    return find(patterns[language])


def find(pattern: str) -> Path:
    folder = GIVEN or SCRATCH
    packages = list(folder.glob(pattern))
    assert len(packages) == 1, f"{folder} has {len(packages)} files {pattern}, not one"
    return packages[0]


def require_readelf() -> None:
    if sys.platform == "linux" and shutil.which("readelf") is None:
        raise unittest.SkipTest("readelf is unavailable")


def attempt(
    *command: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, cwd=cwd, env=env, capture_output=True, text=True, timeout=SECONDS_MAX, check=False
    )


def output(*command: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
    """Returns the output of a command that must succeed."""
    result = attempt(*command, cwd=cwd, env=env)
    assert result.returncode == 0, f"{command}: status {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout
