"""Checks that the arguments of a call are JSON, and fit the task's signature."""

import inspect
import math
import reprlib
from collections.abc import Callable, Mapping
from decimal import Decimal
from enum import Enum
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, is_typeddict

from .._core.cluster import log
from .._core.values import Fields

NESTING_MAX = 32

_ACCEPTED_TYPES: dict[object, tuple[type, ...]] = {
    NoneType: (NoneType,),
    bool: (bool,),
    int: (int,),
    # JSON has one type of number, and one with many digits reads as a `Decimal`.
    float: (int, float, Decimal),
    str: (str,),
    list: (list,),
    dict: (dict,),
}


class Parameters:
    """The parameters of one task. Arguments travel by name, so that their order may change."""

    def __init__(self, task_name: str, function: Callable[..., object]) -> None:
        self._task_name = task_name
        self._signature = inspect.signature(function)
        self._namespace: Fields = getattr(inspect.unwrap(function), "__globals__", {})
        self._hints: Fields = {}
        for parameter in self._signature.parameters.values():
            if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
                raise TypeError(f"task {task_name!r}: '{parameter}' cannot be passed by name; take a list")

    def encode(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Fields:
        """Returns a copy of the arguments by name. Defaults are left to the worker."""
        self._bind(args, kwargs)
        given = dict(zip(self._signature.parameters, args, strict=False)) | dict(kwargs)
        arguments = {
            name: copy_json(value, f"task {self._task_name!r}: {name}") for name, value in given.items()
        }
        self.check(arguments)
        return arguments

    def check(self, arguments: Fields) -> None:
        """Raises `TypeError` unless the function takes these JSON values."""
        self._bind((), arguments)
        for name, value in arguments.items():
            hint = self._hint_of(name)
            if not _fits(value, hint):
                raise TypeError(
                    f"task {self._task_name!r}: {name} must be {inspect.formatannotation(hint)}, "
                    f"and not {reprlib.repr(value)}"
                )

    def _bind(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> None:
        try:
            self._signature.bind(*args, **kwargs)
        except TypeError as cause:
            raise TypeError(f"task {self._task_name!r}: {cause}") from None

    def _hint_of(self, name: str) -> object:
        """Evaluates an annotation at its first use, because it may name what is defined after the task."""
        parameter = self._signature.parameters.get(name)
        if parameter is None or parameter.kind is parameter.VAR_KEYWORD:
            return Any
        if name not in self._hints:
            hint = parameter.annotation
            try:
                self._hints[name] = eval(hint, self._namespace) if isinstance(hint, str) else hint
            except (NameError, AttributeError, TypeError, SyntaxError) as error:
                # An annotation may be meant only for the type checker.
                log.debug("task %r: the type of %s is not checked: %s", self._task_name, name, error)
                self._hints[name] = Any
        return self._hints[name]


def copy_json(value: object, place: str, depth: int = 1) -> object:
    """Copies a JSON value. Refuses the values that a worker would get as something else, except tuples."""
    if depth > NESTING_MAX:
        raise ValueError(f"{place} has more than {NESTING_MAX} levels, or contains itself")
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"{place} is {value}, which is not JSON; pass None or a string")
    if isinstance(value, str | int | float | None) and not isinstance(value, Enum):
        return value
    if isinstance(value, list | tuple):
        return [copy_json(item, f"{place}[{index}]", depth + 1) for index, item in enumerate(value)]
    if isinstance(value, Mapping):
        for key in value:
            if not isinstance(key, str):
                raise TypeError(f"{place} has the key {key!r}, but the keys of JSON are strings")
        return {key: copy_json(item, f"{place}[{key!r}]", depth + 1) for key, item in value.items()}
    raise TypeError(
        f"{place} has the type {type(value).__name__}, which is not JSON; convert it, or pass an id"
    )


def _fits(value: Any, hint: Any) -> bool:
    """Compares a JSON value with the types of JSON in an annotation. Other types are the type checker's."""
    origin = get_origin(hint) or hint
    members = get_args(hint)
    if origin is Annotated:
        return _fits(value, members[0])
    if origin is Union or origin is UnionType:
        return any(_fits(value, member) for member in members)
    if origin is Literal:
        return value in members
    if is_typeddict(origin):
        return isinstance(value, dict)
    if not isinstance(origin, type) or origin not in _ACCEPTED_TYPES:
        return True
    if not isinstance(value, _ACCEPTED_TYPES[origin]):
        return False
    if members and isinstance(value, list):
        return all(_fits(item, members[0]) for item in value)
    if members and isinstance(value, dict):
        return all(_fits(item, members[-1]) for item in value.values())
    return True
