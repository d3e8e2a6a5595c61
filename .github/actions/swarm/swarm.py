"""The script of action.yml. It exits with the status of the swarm."""

import json
import os
import shlex
import subprocess
import sys
import textwrap
from pathlib import Path

# The exit statuses of the failures that can be shrunk, the most severe first.
SHRINKABLE = (10, 12, 11)
# A smaller run may hang, and only a swarm has a watchdog.
INVESTIGATION_SECONDS_MAX = 1800
# GitHub refuses a summary above 1 MiB.
SECTION_CHARACTERS_MAX = 50_000


def words(name: str) -> list[str]:
    try:
        return shlex.split(os.environ[f"SWARM_{name.upper()}"])
    except ValueError as error:
        sys.exit(f"the input `{name}` is not a list of shell words: {error}")


def run(command: str, *arguments: str) -> int:
    """Runs a command of the simulator, and adds its output to the log and to the job's summary."""
    node = ["--", *words("node")] if words("node") else []
    line = [*words("program"), command, *arguments, *node]
    timeout = None if command == "swarm" else INVESTIGATION_SECONDS_MAX
    try:
        result = subprocess.run(line, stdout=subprocess.PIPE, errors="replace", timeout=timeout, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"cannot finish {shlex.join(line)}: {error}")
    print(result.stdout, flush=True)
    block = textwrap.indent(result.stdout[-SECTION_CHARACTERS_MAX:], "    ")
    with Path(os.environ["GITHUB_STEP_SUMMARY"]).open("a", encoding="utf-8") as summary:
        summary.write(f"### {command}\n\n{block}\n")
    return result.returncode


def failing_run(results: Path) -> list[str]:
    """Returns the arguments that select the most severe failure that can be shrunk, if there is one."""
    with results.open(encoding="utf-8") as lines:
        failures = [
            (SHRINKABLE.index(record["exit"]), record["steps"], record["replay"])
            for record in map(json.loads, lines)
            if record.get("exit") in SHRINKABLE
            and record["kind"] != "hangs"
            and record.get("replayable", True)
        ]
    if not failures:
        return []
    replay = [*shlex.split(min(failures)[2]), "--"]
    start = replay.index("replay") + 1
    return [word for word in replay[start : replay.index("--", start)] if word != "--trace"]


def main() -> int:
    if not words("program"):
        sys.exit("the input `program` is empty; give the command that starts the simulator")
    out = Path(os.environ["SWARM_OUT"])
    status = run("swarm", *words("arguments"), f"--out={out}", f"--junit={out / 'junit.xml'}")
    if status in SHRINKABLE and (selection := failing_run(out / "results.jsonl")):
        shrunk = str(out / "shrunk.toml")
        if (
            run("shrink", *selection, f"--out={shrunk}", f"--for={os.environ['SWARM_SHRINK_FOR']}")
            in SHRINKABLE
        ):
            run("explain", shrunk)
            run("replay", shrunk, f"--html={out / 'failure.html'}")
    return status


if __name__ == "__main__":
    sys.exit(main())
