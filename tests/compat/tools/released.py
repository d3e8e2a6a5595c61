"""Finds the binary of the last release, or builds it from the git history, cheaply and only once."""

import fcntl
import os
import re
import shutil
import subprocess
from pathlib import Path

from children import scratch
from nodes import REPOSITORY, export

LAST_RELEASE = "ca70cb2c"
FOLDER = REPOSITORY / "target/released"
# The two checksums build in seconds, and a node runs them over all that it stores.
PROFILE = """
[profile.dev]
opt-level = 0
debug = false
debug-assertions = false
incremental = false
package.blake3.opt-level = 2
package.crc32c.opt-level = 2
"""


def last_release() -> Path:
    given = os.environ.get("CHRONON_OLD")
    return Path(given).resolve(strict=True) if given else build_release(LAST_RELEASE)


def build_release(revision: str) -> Path:
    binary = FOLDER / f"chronon-{revision}"
    FOLDER.mkdir(parents=True, exist_ok=True)
    # The releases share their dependencies in one target folder, and so the path of their output.
    with (FOLDER / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            with scratch() as source:
                prepare(revision, source)
                command = [
                    "cargo",
                    "build",
                    "-q",
                    "--locked",
                    "--bin=chronon",
                    f"--target-dir={FOLDER}/build",
                ]
                env = {name: value for name, value in os.environ.items() if "CARGO_PROFILE_" not in name}
                subprocess.run(command, cwd=source, env=env, check=True)
            # Cargo's output is a hard link into its cache. The rename publishes only a whole copy.
            Path(shutil.copy(FOLDER / "build/debug/chronon", FOLDER / "partial")).rename(binary)
    return binary


def prepare(revision: str, source: Path) -> None:
    """Exports a release, with the same profile and compiler flags as every other."""
    export(revision, source)
    (source / ".cargo/config.toml").unlink()
    manifest = source / "Cargo.toml"
    text = re.sub(r"(?ms)^\[profile\..*?(?=^\[|\Z)", "", manifest.read_text())
    # An upgrade needs neither `bench` nor `crash-test`.
    text = text.replace('default = ["io_uring", "lab"]', 'default = ["io_uring"]')
    manifest.write_text(text + PROFILE)
