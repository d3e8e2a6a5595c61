"""The index of commands, from the help of both programs."""

from collections.abc import Iterator
from pathlib import Path

from .common import run, table
from .help_text import parse

INTRODUCTION = """\
This page lists every command of `chronon` and `chronon-sim`. Add `--help` to a command for its
options and examples, as in `chronon topic create --help`. See also the
[syntax of times](time-syntax.md), and the [exit statuses](limits.md#exit-statuses)."""


def page(bin_dir: Path) -> list[str]:
    blocks = ["# Commands", INTRODUCTION]
    for program in ("chronon", "chronon-sim"):
        blocks += [f"## {program}", table(["Command", "Purpose"], rows(bin_dir / program))]
    return blocks


def rows(program: Path, *words: str) -> Iterator[tuple[str, str]]:
    """Yields each command below `words`, followed by its own subcommands."""
    for command in parse(run(program, *words, "--help")).subcommands:
        yield f"`{' '.join([*words, command.name])}`", command.meaning
        yield from rows(program, *words, command.name)
