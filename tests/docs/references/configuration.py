"""The reference of configuration keys: those that a node accepts, with the help of their flags."""

import re
import tempfile
from pathlib import Path

from .common import run, table
from .help_text import parse

INTRODUCTION = """\
Each key of `chronon serve` is also a flag and a variable: `data_dir` is `--data-dir` and
`CHRONON_DATA_DIR`. A flag overrides the variable, which overrides the TOML file of `--config`. An
unknown key is an error. A node reads its configuration only when it starts.

[Run a cluster](../operations/cluster.md) has an example, and [limits](limits.md#configuration) the ranges."""


def page(bin_dir: Path) -> list[str]:
    chronon = bin_dir / "chronon"
    flags = {option.name.split()[0]: option for option in parse(run(chronon, "serve", "--help")).options}
    rows = []
    for key in sorted(accepted_keys(chronon)):
        option = flags["--" + key.replace("_", "-")]
        variable = f" [env: CHRONON_{key.upper()}]"
        if variable not in option.meaning:
            raise ValueError(f"the help of {option.name} lacks{variable}")
        meaning, _, default = option.meaning.replace(variable, "").partition(" [default: ")
        value = option.name.split()[1].strip("[<>]")
        rows.append([f"`{key}`", f"`{value}`", default.removesuffix("]"), meaning])
    return ["# Configuration", INTRODUCTION, table(["Key", "Value", "Default", "Meaning"], rows)]


def accepted_keys(chronon: Path) -> list[str]:
    """Returns the keys that the error for an unknown key lists."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "chronon.toml")
        file.write_text("zzz = 1\n")
        error = run(chronon, "serve", "--config", str(file), status=1)
    keys = re.search(r"allowed are (.*)", error)
    if not keys:
        raise ValueError(f"the error lists no keys: {error}")
    return keys[1].split(", ")
