"""Prints the recorded facts of a client package that no longer hold, and fails if there are any."""

import argparse
import re
from pathlib import Path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("recorded", type=Path)
    parser.add_argument("present", type=Path)
    arguments = parser.parse_args()
    present = set(arguments.present.read_text().splitlines())
    facts = arguments.recorded.read_text().splitlines()
    broken = declared_breaks(arguments.recorded)
    gone = [fact for fact in facts if not holds(fact, present) and not fact.startswith(broken)]
    if gone:
        raise SystemExit("\n".join([f"{arguments.recorded} has these, and this build does not:", *gone]))


def declared_breaks(recorded: Path) -> tuple[str, ...]:
    """Returns the starts of the facts that the release's breaks.txt excuses."""
    lines = (recorded.parents[1] / "breaks.txt").read_text().splitlines()
    label = f"{recorded.name}: "
    return tuple(line.removeprefix(label) for line in lines if line.startswith(label))


def holds(fact: str, present: set[str]) -> bool:
    """A fact `SUBJECT requires (a, b)` also holds if the subject now requires less."""
    subject, separator, required = fact.partition(" requires ")
    if fact in present or not separator:
        return fact in present
    prefix = subject + separator
    return any(
        names(line.removeprefix(prefix)) <= names(required) for line in present if line.startswith(prefix)
    )


def names(listed: str) -> set[str]:
    return set(re.findall(r"[^(), ]+", listed))


if __name__ == "__main__":
    main()
