"""The reference of invariants, from the sentences that the simulator prints for a failure."""

import json
import re
from pathlib import Path

from .common import ROOT, run, table

INTRODUCTION = """\
A failed simulation names one of these invariants. A run checks those whose subject it contains.
[The simulator's internals](../internals/simulator.md) say how they are checked. Where two names are alike,
each statement ends by saying what the other checks."""
SOURCE = "sim/oracle/descriptions.rs"


def page(bin_dir: Path) -> list[str]:
    source = re.sub(r"\\\n\s*", "", (ROOT / SOURCE).read_text())
    statements = dict(re.findall(r'\(\s*"([A-Z]\w+)",\s*"([^"]+)",?\s*\)', source))
    listed = json.loads(run(bin_dir / "chronon-sim", "list", "--json", cwd=ROOT))["oracles"]
    if missing := sorted(set(listed) - set(statements)):
        raise ValueError(f"{SOURCE} does not describe {missing}")
    rows = ([f"`{name}`", f"{text[0].upper()}{text[1:]}."] for name, text in sorted(statements.items()))
    return ["# Invariants", INTRODUCTION, table(["Name", "Statement"], rows)]
