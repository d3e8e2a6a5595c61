"""Writes the types and bounds of rustdoc JSON as the source of a crate outside the workspace."""

from collections import Counter
from dataclasses import dataclass, replace
from typing import Any

from rustdoc import Crate, Item, Json, Workspace

PRELUDE = {
    *("AsRef", "Box", "Clone", "Copy", "Default", "Eq", "Fn", "FnMut", "FnOnce", "From", "Into"),
    *("IntoIterator", "Iterator", "Option", "Ord", "PartialEq", "PartialOrd", "Result", "Send", "Sized"),
    *("String", "Sync", "TryFrom", "Vec"),
}
# Rustdoc gives the private module that defines a foreign item. Most items are public at the root of
# their crate, or in a top module of `std`. These prefixes name the public modules of the others.
FOREIGN_MODULES = {
    "bincode": "chronon_core::codec::wire",
    "jiff::tz": "jiff::tz",
    "prometheus_client::metrics::gauge": "prometheus_client::metrics::gauge",
    "prost::encoding": "prost::encoding",
    "rustls::crypto": "rustls::crypto",
    "std::os::fd": "std::os::fd",
    "std::sync::atomic": "std::sync::atomic",
    "tokio::io": "tokio::io",
    "tokio::sync::watch": "tokio::sync::watch",
    "tokio::sync": "tokio::sync",
    "tokio_stream::wrappers": "tokio_stream::wrappers",
    "tonic::transport": "tonic::transport",
    "clap_builder": "clap",
    "futures_core": "tokio_stream",
    "http_body": "hyper::body",
    "rustls_pki_types": "rustls::pki_types",
    "serde_core::de": "serde::de",
    "serde_core": "serde",
}


class Unnameable(Exception):
    """A signature has a type that no other crate can name."""


class Names:
    """The items that the generated file refers to. It imports those whose names are unique."""

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.counts = Counter(item.name for item in workspace.paths)
        self.used: set[Item] = set()
        self.imports: set[str] = set()

    def refer(self, item: Item) -> str:
        if item not in self.workspace.paths:
            raise Unnameable(item.name)
        self.used.add(item)
        path = self.workspace.path(item)
        is_unique = self.counts[item.name] == 1 and item.name not in PRELUDE
        if is_unique and item.kind not in ("function", "constant") and path.endswith(f"::{item.name}"):
            self.imports.add(path)
            return item.name
        return path


@dataclass(frozen=True)
class Syntax:
    names: Names
    crate: Crate
    self_type: str = "Self"
    # The lifetime that an elided one stands for.
    elided: str = "'_"

    def type(self, node: Json) -> str:
        [(kind, inner)] = node.items()
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic":
                return self.self_type if inner == "Self" else str(inner)
            case "primitive":
                return "!" if inner == "never" else str(inner)
            case "tuple":
                return f"({self.types(inner)}{',' if len(inner) == 1 else ''})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                return self.reference(inner)
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = [binder(bound) + self.path(bound["trait"]) for bound in inner["traits"]]
                lifetimes = [self.lifetime(inner["lifetime"])] if inner["lifetime"] else []
                return f"dyn {' + '.join(traits + lifetimes)}"
            case "function_pointer":
                inputs = [argument for _, argument in inner["sig"]["inputs"]]
                return f"{binder(inner)}fn{self.callable(inputs, inner['sig']['output'])}"
            case "qualified_path":
                owner = self.type(inner["self_type"])
                if "generic" not in inner["self_type"] or inner["trait"]["path"]:
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{angled(self.arguments(inner['args']))}"
        raise ValueError(f"unknown kind of type: {node}")

    def types(self, nodes: list[Json]) -> str:
        return ", ".join(map(self.type, nodes))

    def reference(self, node: Json) -> str:
        lifetime = self.lifetime(node["lifetime"] or "'_")
        prefix = "&" if lifetime == "'_" else f"&{lifetime} "
        target = self.type(node["type"])
        return prefix + ("mut " if node["is_mutable"] else "") + (f"({target})" if "+" in target else target)

    def lifetime(self, name: str) -> str:
        return self.elided if name == "'_" else name

    def output(self, node: Json | None) -> str:
        return f" -> {self.type(node)}" if node else ""

    def callable(self, inputs: list[Json], output: Json | None) -> str:
        # A function type elides lifetimes by itself.
        inside = replace(self, elided="'_")
        return f"({inside.types(inputs)}){inside.output(output)}"

    def path(self, node: Json, *constraints: str) -> str:
        item = self.crate.resolve(node["id"])
        summary = self.crate.summaries.get(node["id"])
        if item:
            name = self.names.refer(item)
        elif summary and not summary["path"][0].startswith("chronon"):
            name = foreign_path(summary["path"])
        else:
            raise Unnameable(node["path"])
        if call := (node["args"] or {}).get("parenthesized"):
            return name + self.callable(call["inputs"], call["output"])
        return name + angled([*self.arguments(node["args"]), *constraints])

    def arguments(self, node: Json | None) -> list[str]:
        if node is None:
            return []
        arguments = []
        for argument in node["angle_bracketed"]["args"] + node["angle_bracketed"]["constraints"]:
            match argument:
                case {"lifetime": name}:
                    arguments.append(self.lifetime(name))
                case {"const": constant}:
                    arguments.append(constant["expr"])
                case {"name": name, "binding": {"equality": term}}:
                    arguments.append(f"{name} = {self.type(term['type'])}")
                case {"name": name, "binding": {"constraint": bounds}}:
                    arguments.append(f"{name}: {self.bounds(bounds)}")
                case _:
                    arguments.append(self.type(argument["type"]))
        return arguments

    def bounds(self, nodes: list[Json]) -> str:
        return " + ".join(map(self.bound, nodes))

    def bound(self, node: Json) -> str:
        if "outlives" in node:
            return self.lifetime(node["outlives"])
        if "use" in node:
            captured = [self.lifetime(name) for capture in node["use"] for name in capture.values()]
            return f"use<{', '.join(captured)}>"
        bound = node["trait_bound"]
        return binder(bound) + ("?" if bound["modifier"] == "maybe" else "") + self.path(bound["trait"])

    def generics(self, node: Json) -> "Generics":
        parameters = []
        for parameter in named_parameters(node):
            name = parameter["name"]
            [(kind, inner)] = parameter["kind"].items()
            if kind == "const":
                parameters.append(f"const {name}: {self.type(inner['type'])}")
            else:
                bounds = self.bounds(inner["bounds"]) if kind == "type" else " + ".join(inner["outlives"])
                parameters.append(f"{name}: {bounds}" if bounds else name)
        predicates = []
        for predicate in node["where_predicates"]:
            inner = predicate["bound_predicate"]
            predicates.append(f"{binder(inner)}{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        return Generics(tuple(parameters), tuple(predicates))


@dataclass(frozen=True)
class Generics:
    parameters: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: "Generics") -> "Generics":
        return Generics(self.parameters + other.parameters, self.predicates + other.predicates)

    def around(self, middle: str) -> str:
        """Returns `<PARAMETERS>MIDDLE where PREDICATES`."""
        lifetimes_first = sorted(self.parameters, key=lambda parameter: not parameter.startswith("'"))
        clause = f" where {', '.join(self.predicates)}" if self.predicates else ""
        return angled(lifetimes_first) + middle + clause


def named_parameters(generics: Json) -> list[Any]:
    """Returns the generic parameters, except those that `impl Trait` arguments stand for."""
    return [parameter for parameter in generics["params"] if not parameter["name"].startswith("impl ")]


def foreign_path(segments: list[str]) -> str:
    crate, *modules, name = segments
    if crate in ("core", "alloc"):
        crate = "std"
    definition = "::".join([crate, *modules, name])
    for prefix, module in FOREIGN_MODULES.items():
        if definition.startswith(prefix):
            return f"{module}::{name}"
    if crate != "std":
        return f"{crate}::{name}"
    is_in_prelude = name in PRELUDE and modules[0] not in ("fmt", "io", "thread")
    return name if is_in_prelude else f"std::{modules[0]}::{name}"


def binder(node: Json) -> str:
    lifetimes = [parameter["name"] for parameter in node["generic_params"]]
    return f"for{angled(lifetimes)} " if lifetimes else ""


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""
