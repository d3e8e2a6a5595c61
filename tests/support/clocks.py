"""Moves the wall clock of a process, with libfaketime."""

import functools
import subprocess

ATTEMPTS = 20


def clock_ahead(seconds: float) -> dict[str, str]:
    """Returns the variables under which a process's wall clock is this far ahead."""
    return {"LD_PRELOAD": _library(), "FAKETIME": f"{seconds:+.0f}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


@functools.cache
def _library() -> str:
    # A killed process leaves a semaphore named after its id, and `faketime` fails if it gets that id.
    command = ["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
    for _ in range(ATTEMPTS):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return done.stdout.strip()
    raise RuntimeError(f"faketime has failed {ATTEMPTS} times: {done.stderr}")
