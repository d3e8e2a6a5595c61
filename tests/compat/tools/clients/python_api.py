"""Prints the interface of the installed Python client, one fact a line.

An argument has a line for each type that it accepts, and a function
has one that lists all its required arguments. Private modules and aliases are not named.
"""

import ast
import dataclasses
import importlib
import inspect
import pkgutil
import textwrap
import types
import typing
from collections.abc import AsyncIterator, Iterator
from inspect import Parameter
from typing import Any, Literal, get_args, get_origin

PACKAGE = "chronon"
# These need the libraries that they integrate. docs/clients/python-api.md shows their changes.
INTEGRATIONS = {"django", "opentelemetry", "sentry", "sqlalchemy"}
PROTOCOL_METHODS = {
    f"__{prefix}{name}__" for prefix in ("", "a") for name in ("enter", "exit", "iter", "next")
}


def package_facts() -> Iterator[str]:
    package = importlib.import_module(PACKAGE)
    for name in package.__all__:
        yield from facts(f"{PACKAGE}.{name}", getattr(package, name))
    for found in pkgutil.iter_modules(package.__path__):
        if not found.name.startswith("_") and found.name not in INTEGRATIONS:
            yield from module_facts(importlib.import_module(f"{PACKAGE}.{found.name}"), package)


def module_facts(module: types.ModuleType, package: types.ModuleType) -> Iterator[str]:
    for name, value in vars(module).items():
        is_defined_here = getattr(value, "__module__", None) == module.__name__
        is_listed = name in getattr(module, "__all__", ())
        if name.startswith("_") or not (is_defined_here or is_listed or get_origin(value) is Literal):
            continue
        path = f"{module.__name__}.{name}"
        yield path
        if value is not getattr(package, name, None):
            yield from facts(path, value)


def facts(path: str, value: Any) -> Iterator[str]:
    yield path
    if get_origin(value):
        yield from accepted(path, value)
    elif typing.is_typeddict(value):
        yield f"{path} requires ({', '.join(sorted(value.__required_keys__))})"
        for key, hint in typing.get_type_hints(value).items():
            yield from accepted(f"{path}[{key}]", hint)
    elif inspect.isclass(value):
        yield from constructor_facts(path, value)
        yield from member_facts(path, value)
    elif callable(value):
        yield from function_facts(path, value)


def constructor_facts(path: str, owner: Any) -> Iterator[str]:
    yield from (f"{path} is a {base.__name__}" for base in owner.__mro__[1:-1] if not is_private(base))
    if not is_own(owner.__init__):
        return
    # A class that takes a private type is built only by the package.
    if not any(map(is_private, typing.get_type_hints(owner.__init__).values())):
        yield from function_facts(path, owner.__init__)


def member_facts(path: str, owner: type) -> Iterator[str]:
    for name, hint in typing.get_type_hints(owner).items():
        if not name.startswith("_"):
            yield f"{path}.{name}"
            yield from given(f"{path}.{name}", hint)
    for name, member in inspect.getmembers(owner):
        if name.startswith("_") and name not in PROTOCOL_METHODS:
            continue
        if isinstance(member, property):
            yield f"{path}.{name}"
            yield from given(f"{path}.{name}", typing.get_type_hints(member.fget)["return"])
        elif inspect.isroutine(member) and is_own(member):
            yield from function_facts(f"{path}.{name}", member)
    for name, constructor in assigned_attributes(owner):
        yield f"{path}.{name}"
        if is_private(constructor):
            yield from member_facts(f"{path}.{name}", constructor)


def assigned_attributes(owner: Any) -> Iterator[tuple[str, Any]]:
    """Yields each public attribute that `__init__` sets, with the class that it calls for it, if any."""
    if dataclasses.is_dataclass(owner) or not is_own(owner.__init__):
        return
    for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(owner.__init__)))):
        match node:
            case ast.Assign([ast.Attribute(ast.Name("self"), name)], value) | ast.AnnAssign(
                ast.Attribute(ast.Name("self"), name), _, ast.expr() as value
            ) if not name.startswith("_"):
                called = ast.unparse(value.func) if isinstance(value, ast.Call) else None
                yield name, owner.__init__.__globals__.get(called)


def function_facts(path: str, function: Any) -> Iterator[str]:
    signature = inspect.signature(function, eval_str=True)
    required = []
    parameters = [parameter for name, parameter in signature.parameters.items() if name != "self"]
    for position, parameter in enumerate(parameters):
        if get_origin(parameter.annotation) is typing.Unpack:
            [options] = get_args(parameter.annotation)
            required.extend(options.__required_keys__)
            for key, hint in typing.get_type_hints(options).items():
                yield from accepted(f"{path}({key})", hint)
        elif parameter.kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD):
            yield from accepted(f"{path}({parameter.kind.description})", parameter.annotation)
        else:
            name = str(position) if parameter.kind is Parameter.POSITIONAL_ONLY else parameter.name
            yield from accepted(f"{path}({name})", parameter.annotation)
            if parameter.kind is not Parameter.KEYWORD_ONLY:
                yield f"{path}({name}) is at {position}"
            if parameter.default is Parameter.empty:
                required.append(name)
            else:
                yield f"{path}({name}) defaults to {parameter.default!r}"
    yield f"{path} requires ({', '.join(sorted(required))})"
    awaited = " awaited" if inspect.iscoroutinefunction(function) else ""
    yield from given(f"{path}(){awaited}", result_type(function, signature.return_annotation))


def result_type(function: Any, annotation: Any) -> Any:
    """Returns the type of a result. A method that wraps an operation gives that operation's result."""
    if annotation is not Parameter.empty:
        return annotation
    [operation] = filter(inspect.isfunction, inspect.getclosurevars(function).nonlocals.values())
    result = get_args(typing.get_type_hints(operation)["return"])[-1]
    if inspect.isasyncgenfunction(function):
        return types.GenericAlias(AsyncIterator, result)
    return types.GenericAlias(Iterator, result) if inspect.isgeneratorfunction(function) else result


def accepted(path: str, hint: Any) -> Iterator[str]:
    return (f"{path} accepts {choice}" for choice in choices(hint))


def given(path: str, hint: Any) -> Iterator[str]:
    """Yields the type of a result. It may gain string literals, and nothing else."""
    literals = [choice for choice in choices(hint) if choice.startswith("'")]
    others = [choice for choice in choices(hint) if choice not in literals]
    yield from (f"{path} may be {literal}" for literal in literals)
    yield f"{path} gives {' | '.join(others + ['a literal'] * bool(literals))}"


def choices(hint: Any) -> list[str]:
    """Returns the members of a union, or else the one type."""
    origin = get_origin(hint)
    if origin in (typing.Union, types.UnionType):
        return sorted(choice for member in get_args(hint) for choice in choices(member))
    if origin is Literal:
        return sorted(map(repr, get_args(hint)))
    if origin:
        return [origin.__name__ + choices(list(get_args(hint)))[0]]
    if isinstance(hint, list):
        return [f"[{', '.join(' | '.join(choices(member)) for member in hint)}]"]
    return ["None" if hint is types.NoneType else getattr(hint, "__name__", repr(hint))]


def is_own(value: Any) -> bool:
    return str(getattr(value, "__module__", "")).startswith(f"{PACKAGE}.")


def is_private(value: Any) -> bool:
    is_in_private_module = inspect.isclass(value) and value.__module__.startswith(f"{PACKAGE}._")
    return is_in_private_module and value.__name__ not in importlib.import_module(PACKAGE).__all__


if __name__ == "__main__":
    print("\n".join(sorted(set(package_facts()))))
