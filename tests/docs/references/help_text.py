"""Parses the output of `--help`, in both of clap's layouts."""

import re
from dataclasses import dataclass, field

# An entry's further lines are indented more deeply than any entry.
ENTRY_START = re.compile(r"^ {2,6}(?=\S)", re.MULTILINE)
OPTION_STARTS = ("-", "<", "[")


@dataclass(frozen=True)
class Entry:
    """An argument, an option or a subcommand."""

    name: str
    meaning: str


@dataclass
class Help:
    options: list[Entry] = field(default_factory=list)
    subcommands: list[Entry] = field(default_factory=list)


def parse(text: str) -> Help:
    _, separator, rest = text.partition("\nUsage: ")
    if not separator:
        raise ValueError(f"the help has no usage:\n{text}")
    usage, *sections = re.split(r"\n\n(?=\S)", rest)
    parsed = Help()
    for section in sections:
        heading, _, body = section.partition("\n")
        is_list = heading.endswith(":") and ("COMMAND" in usage or body.lstrip().startswith(OPTION_STARTS))
        if not is_list or heading == "Examples:":
            continue
        for lines in ENTRY_START.split(body)[1:]:
            name, *meaning = re.split(r"\s{2,}", lines.strip())
            entry = Entry(name, re.sub(r"(\[env: \w+)=]", r"\1]", " ".join(meaning)))
            if name.startswith(OPTION_STARTS):
                parsed.options.append(entry)
            elif name != "help":
                parsed.subcommands.append(entry)
    return parsed
