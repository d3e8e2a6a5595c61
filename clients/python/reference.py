"""Prints the API reference, docs/clients/python-api.md, from the package that Python finds."""

import ast
import dataclasses
import importlib
import inspect
import re
import textwrap
import typing
from collections.abc import Iterator
from typing import Any

import chronon

HEAD = """# Python API

Generated from the source by `clients/check --reference`. [The client's page](python-and-typescript.md) and
[tasks](../guides/tasks.md) explain the use, and [Django](../guides/django.md) has `chronon.django`.
The package is typed, and `help()` shows the full text.
Each class whose name begins with `Async` has the methods of its blocking form."""
MODULES = {
    "chronon.testing": ["DevNode"],
    "chronon.sqlalchemy": ["Outbox"],
    "chronon.opentelemetry": ["instrument"],
    "chronon.sentry": ["instrument"],
}
# The others come from calls, so their constructors are private.
CONSTRUCTED = {"Chronon", "Tasks", "DevNode", "Outbox"}


def page() -> Iterator[str]:
    yield HEAD
    exported = {name: getattr(chronon, name) for name in chronon.__all__ if not name.startswith("Async")}
    classes = [value for value in exported.values() if inspect.isclass(value)]
    errors = [each for each in classes if issubclass(each, Exception)]
    records = [each for each in classes if _fields(each) and not any(_methods(each, ""))]
    for each in classes:
        if each not in errors + records:
            yield from _class_section(each.__name__, each)
    yield "\n## Functions\n"
    yield from (_function_row(name, value) for name, value in exported.items() if inspect.isfunction(value))
    for module_name, names in MODULES.items():
        for name in names:
            value = getattr(importlib.import_module(module_name), name)
            if inspect.isclass(value):
                yield from _class_section(f"{module_name}.{name}", value)
            else:
                yield f"\n## {module_name}\n\n{_function_row(name, value)}"
    yield "\n## Values and options\n"
    yield from (f"* **{each.__name__}**: {_summary(each)} Fields: {_fields(each)}." for each in records)
    yield "\n## Errors\n"
    yield from (f"* **{each.__name__}** ({each.__mro__[1].__name__}): {_summary(each)}" for each in errors)


def _class_section(title: str, kind: Any) -> Iterator[str]:
    fields = f" Fields: {_fields(kind)}." if _fields(kind) else ""
    yield f"\n## {title}\n\n{_summary(kind)}{fields}"
    rows = [] if kind.__name__ == "Outbox" else list(_methods(kind, ""))
    if kind.__name__ in CONSTRUCTED:
        rows.insert(0, _function_row(kind.__name__, kind.__init__))
    if kind is chronon.Chronon:
        for name, resource in vars(chronon.Chronon("http://127.0.0.1", trust_env=False)).items():
            if not name.startswith("_"):
                rows += _methods(type(resource), f"{name}.")
    if rows:
        yield "\n" + "\n".join(rows)


def _methods(kind: Any, prefix: str) -> Iterator[str]:
    for name, member in vars(kind).items():
        if name.startswith("_"):
            continue
        if inspect.isfunction(member):
            yield _function_row(prefix + name, member)
        elif isinstance(member, property):
            yield f"* `{name}`: {_summary(member)}"


def _function_row(name: str, function: Any) -> str:
    """Reads the source, because the text of a type at run time differs between versions of Python."""
    captured = inspect.getclosurevars(function).nonlocals
    source = inspect.getsource(captured.get("operation") or captured.get("listing") or function)
    [definition] = ast.parse(textwrap.dedent(source)).body
    assert isinstance(definition, ast.FunctionDef | ast.AsyncFunctionDef)
    for node in ast.walk(definition.args):
        if isinstance(node, ast.arg) and not (node.annotation and "Unpack" in ast.unparse(node.annotation)):
            node.annotation = None
    parameters = re.sub(r"^self(, /)?(, )?|Unpack\[(\w+)\]", r"\3", ast.unparse(definition.args))
    returned = ast.unparse(definition.returns).strip("'") if definition.returns else "None"
    returned = re.sub(r"^Operation\[(.*)\]$", r"\1", returned).replace("Listing[", "Iterator[")
    arrow = "" if returned == "None" else f" -> {returned}"
    return f"* `{name}({parameters}){arrow}` {_summary(function)}".rstrip()


def _fields(kind: Any) -> str:
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
    else:
        names = list(kind.__annotations__) if typing.is_typeddict(kind) else []
    return ", ".join(f"`{name}`" for name in names if not name.startswith("_"))


def _summary(value: Any) -> str:
    return " ".join((value.__doc__ or "").partition("\n\n")[0].split())


if __name__ == "__main__":
    print("\n".join(page()))
