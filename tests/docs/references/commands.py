"""The reference of commands, from the help of both programs."""

from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

from .common import escape, run, table
from .help_text import Entry, Help, parse

INTRODUCTION = """\
The help of [`chronon`](#chronon) and [`chronon-sim`](#chronon-sim). See also the
[syntax of times](time-syntax.md), and [exit statuses and former names](interfaces.md)."""
# An option of at least this many commands is described once.
SHARED_COMMANDS_MIN = 12


def page(bin_dir: Path) -> list[str]:
    blocks = ["# Commands", INTRODUCTION]
    for program in ("chronon", "chronon-sim"):
        commands = dict(walk(bin_dir / program))
        uses = Counter(option for command in commands.values() for option in options_of(command))
        flags = [option for option in uses if option.name.startswith("-")]
        shared = [flag for flag in flags if uses[flag] >= SHARED_COMMANDS_MIN]
        for name, command in commands.items():
            blocks += describe(name, command, shared)
        if shared:
            blocks += [f"### Shared options of {program}", option_table(shared)]
    return blocks


def walk(program: Path, *words: str) -> Iterator[tuple[str, Help]]:
    command = parse(run(program, *words, "--help"))
    yield " ".join([program.name, *words]), command
    for subcommand in command.subcommands:
        yield from walk(program, *words, subcommand.name)


def options_of(command: Help) -> list[Entry]:
    return [option for option in command.options if option.name != "-h, --help"]


def option_table(options: Iterable[Entry]) -> str:
    return table(["Argument", "Meaning"], ([f"`{option.name}`", option.meaning] for option in options))


def describe(name: str, command: Help, shared: list[Entry]) -> Iterator[str]:
    words = name.split()
    yield f"{'#' * (len(words) + 1)} {name}"
    for paragraph in command.about.split("\n\n"):
        is_aligned = "  " in paragraph
        yield f"```text\n{paragraph}\n```" if is_aligned else escape(paragraph)
    yield f"```text\n{command.usage}\n```"
    if command.subcommands:
        anchor = "-".join(words)
        rows = ([f"[`{entry.name}`](#{anchor}-{entry.name})", entry.meaning] for entry in command.subcommands)
        yield table(["Command", "Purpose"], rows)
    if specific := [option for option in options_of(command) if option not in shared]:
        yield option_table(specific)
    if flags := [f"`{option.name.partition(' <')[0]}`" for option in command.options if option in shared]:
        yield f"[Shared options](#shared-options-of-{words[0]}): {', '.join(flags)}"
    for note in command.notes:
        yield f"```text\n{note}\n```"
    if command.examples:
        yield f"```sh\n{command.examples}\n```"
