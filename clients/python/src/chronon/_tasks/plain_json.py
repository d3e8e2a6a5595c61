"""Checks the values that travel without a declared type."""

import math
from collections.abc import Mapping
from enum import Enum

NESTING_MAX = 32


def check_depth(place: str, depth: int) -> None:
    if depth > NESTING_MAX:
        raise ValueError(f"{place} has more than {NESTING_MAX} levels, or contains itself")


def is_scalar(value: object) -> bool:
    return isinstance(value, str | int | float | None) and not isinstance(value, Enum)


def copy_json(value: object, place: str, depth: int = 1) -> object:
    """Copies a JSON value. Refuses the values that a worker would get as something else, except tuples."""
    check_depth(place, depth)
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"{place} is {value}, which is not JSON; pass None or a string")
    if is_scalar(value):
        return value
    if isinstance(value, list | tuple):
        return [copy_json(item, f"{place}[{index}]", depth + 1) for index, item in enumerate(value)]
    if isinstance(value, Mapping):
        for key in value:
            if not isinstance(key, str):
                raise TypeError(f"{place} has the key {key!r}, but the keys of JSON are strings")
        return {key: copy_json(item, f"{place}[{key!r}]", depth + 1) for key, item in value.items()}
    raise TypeError(
        f"{place} has the type {type(value).__name__}, which is not JSON; "
        "declare that type in the task's annotation, or pass an id"
    )
