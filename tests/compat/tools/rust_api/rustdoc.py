"""Reads the rustdoc JSON of the workspace, and finds the public paths of items across its crates."""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

FORMAT_VERSION = 57
# Their items are promised only if another crate re-exports them, or has them in a signature.
INTERNAL_CRATES = ("chronon_broker", "chronon_frontend", "chronon_kafka")


class Crate:
    def __init__(self, file: Path, workspace: "Workspace") -> None:
        document = json.loads(file.read_text())
        if document["format_version"] != FORMAT_VERSION:
            sys.exit(f"{file} has format {document['format_version']}; this script reads {FORMAT_VERSION}")
        self.name = file.stem
        self.workspace = workspace
        self.index: dict[int, Json] = {int(key): item for key, item in document["index"].items()}
        self.summaries: dict[int, Json] = {int(key): summary for key, summary in document["paths"].items()}
        self.root = Item(self, document["root"])

    def items(self, numbers: list[int | None]) -> list["Item"]:
        """Returns those of the items that are documented, and thus public."""
        return [Item(self, number) for number in numbers if number in self.index]

    def resolve(self, number: int) -> "Item | None":
        """Returns the definition of an item, if a crate of the workspace documents it."""
        if number in self.index and self.index[number]["crate_id"] == 0:
            return Item(self, number)
        summary = self.summaries.get(number)
        return self.workspace.definitions.get(identity(summary)) if summary else None


@dataclass(frozen=True)
class Item:
    crate: Crate
    number: int

    @property
    def json(self) -> Json:
        return self.crate.index[self.number]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Any:
        return self.json["inner"][self.kind]

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def exports(self) -> Iterator[tuple[str, "Item | None"]]:
        """Yields the names in a module. The item is None if the workspace does not define it."""
        for child in self.crate.items(self.inner["items"]):
            if child.kind != "use":
                yield child.name, child
                continue
            target = self.crate.resolve(child.inner["id"])
            if not child.inner["is_glob"]:
                yield child.inner["name"], target
            elif target is None:
                sys.exit(f"cannot expand `pub use {child.inner['source']}::*`; document its crate too")
            else:
                yield from target.exports()


class Workspace:
    def __init__(self, folder: Path) -> None:
        crates = [Crate(file, self) for file in sorted(folder.glob("chronon*.json"))]
        if not crates:
            sys.exit(f"{folder} has no file chronon*.json; see --help")
        self.definitions = {
            identity(summary): Item(crate, number)
            for crate in crates
            for number, summary in crate.summaries.items()
            if summary["crate_id"] == 0 and number in crate.index
        }
        self.paths: dict[Item, list[str]] = {}
        self.modules: dict[str, list[str]] = {}
        for crate in crates:
            self.walk(crate.name, crate.root)

    def walk(self, path: str, module: Item) -> None:
        exports = list(module.exports())
        self.modules[path] = sorted({name for name, _ in exports})
        for name, item in exports:
            if item and item.kind == "module":
                self.walk(f"{path}::{name}", item)
            elif item:
                self.paths.setdefault(item, []).append(f"{path}::{name}")

    def path(self, item: Item) -> str:
        """Returns the shortest path of an item, and a promised one if there is any."""
        return min(self.paths[item], key=lambda path: (not is_promised(path), path.count("::"), path))


def is_promised(path: str) -> bool:
    return not path.startswith(INTERNAL_CRATES)


def identity(summary: Json) -> str:
    return f"{summary['kind']} {'::'.join(summary['path'])}"
