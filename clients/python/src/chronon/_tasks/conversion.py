"""Converts between JSON and one declared type, with pydantic."""

import dataclasses
import inspect
import json
import math
import reprlib
import typing
from collections import deque
from collections.abc import Mapping
from decimal import Decimal
from types import GenericAlias, UnionType
from typing import Any, NotRequired, Union, get_args, get_origin, get_type_hints

import typing_extensions
from pydantic import BaseModel, ConfigDict, PydanticUserError, TypeAdapter, ValidationError

from .plain_json import check_depth, is_scalar

_CONFIG = ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")
_PROBLEMS_SHOWN_MAX = 3


class TypedConverter:
    """Its methods raise `TypeError` or `ValueError`, which names the `place`."""

    def __init__(self, hint: Any, place: str) -> None:
        self._place = place
        self._type_name = inspect.formatannotation(hint)
        try:
            # A model or a dataclass takes no configuration, but a list of one does.
            wrapped: Any = GenericAlias(list, (_portable(hint, ()),))
            self._adapter: TypeAdapter[list[Any]] = TypeAdapter(wrapped, config=_CONFIG)
            self._adapter.rebuild()
        except (PydanticUserError, NameError) as cause:
            reason = str(cause).partition("\n")[0].partition(". ")[0]
            raise TypeError(
                f"{place} has the type {self._type_name}, which cannot travel as JSON; "
                f"declare a dataclass, a pydantic model or an id ({reason})"
            ) from cause

    def encode(self, value: object) -> object:
        """Returns JSON from which `decode` gets the value back."""
        try:
            [encoded] = self._adapter.dump_python(
                [value], mode="json", by_alias=True, round_trip=True, warnings=False
            )
        except ValueError as cause:
            raise TypeError(f"{self._place} must be {self._type_name}: {cause}") from cause
        _check_arrival(value, self.decode(encoded), self._place, 1)
        return encoded

    def decode(self, value: object) -> object:
        try:
            try:
                text = json.dumps([value])
            except TypeError:
                # It has a number that was read as a `Decimal`, which pydantic's parser would round.
                return self._adapter.validate_python([value], by_name=True)[0]
            return self._adapter.validate_json(text, by_name=True)[0]
        except ValidationError as cause:
            raise TypeError(f"{self._place} must be {self._type_name}: {_describe(cause)}") from None


def _describe(error: ValidationError) -> str:
    """Leaves the values out, because the text goes to logs."""
    problems = []
    for problem in error.errors()[:_PROBLEMS_SHOWN_MAX]:
        path = ".".join(map(str, problem["loc"][1:]))
        problems.append(f"{problem['msg']} at {path!r}" if path else problem["msg"])
    return "; ".join(problems)


def _check_arrival(sent: Any, received: Any, place: str, depth: int) -> None:
    """Refuses a value that loses something on the way, as a date does in a `dict[str, Any]`."""
    check_depth(place, depth)
    parts = _parts(sent, received)
    if parts is None:
        if not _is_same_leaf(sent, received):
            raise TypeError(
                f"{place} has the type {type(sent).__name__}, but would arrive as {reprlib.repr(received)}; "
                "pass a value of the declared type, or declare this one"
            )
        return
    for name, sent_part, received_part in parts:
        _check_arrival(sent_part, received_part, f"{place}[{name!r}]", depth + 1)


def _parts(sent: Any, received: Any) -> list[tuple[Any, Any, Any]] | None:
    """Pairs the members of two containers. A validator may have removed some, or have reshaped the value."""
    if isinstance(sent, Mapping):
        if not isinstance(received, Mapping):
            return []
        lost_keys = [(key, key, str(key)) for key in sent if not (isinstance(key, str) or key in received)]
        return lost_keys + [(key, sent[key], received[key]) for key in sent if key in received]
    if isinstance(sent, list | tuple | deque):
        is_sequence = isinstance(received, list | tuple | deque) and len(sent) == len(received)
        return list(zip(range(len(sent)), sent, received, strict=True)) if is_sequence else []
    if type(sent) is not type(received):
        return None
    if isinstance(sent, BaseModel):
        names = [name for name, field in type(sent).model_fields.items() if not field.exclude]
    elif dataclasses.is_dataclass(sent):
        names = [field.name for field in dataclasses.fields(sent) if field.init]
    else:
        return None
    return [(name, getattr(sent, name), getattr(received, name)) for name in names]


def _is_same_leaf(sent: Any, received: Any) -> bool:
    if isinstance(sent, float) and not math.isfinite(sent):
        return False
    if type(sent) is type(received):
        # A validator may change a value, but pydantic sends stars for a secret.
        return not hasattr(sent, "get_secret_value") or sent == received
    if is_scalar(sent) and not (is_scalar(received) or isinstance(received, bytes)):
        # This is the JSON form of the declared type, such as the text of a UUID.
        return True
    return bool(sent == received) or (isinstance(sent, Decimal) and isinstance(received, float))


def _portable(hint: Any, enclosing: tuple[object, ...]) -> Any:
    """Rebuilds each `TypedDict`: pydantic would drop its further keys, and refuses that of Python 3.11."""
    if hint in enclosing:
        return dict[str, Any]
    if typing.is_typeddict(hint):
        fields = {
            name: _portable(member, (*enclosing, hint))
            for name, member in get_type_hints(hint, include_extras=True).items()
        }
        for name in hint.__optional_keys__:
            if get_origin(fields[name]) not in (typing.Required, NotRequired):
                fields[name] = NotRequired[fields[name]]
        rebuilt = typing_extensions.TypedDict(hint.__name__, fields)  # type: ignore[misc]
        rebuilt.__pydantic_config__ = _CONFIG | ConfigDict(extra="allow")  # type: ignore[attr-defined]
        return rebuilt
    members = tuple(_portable(member, enclosing) for member in get_args(hint))
    if members == get_args(hint):
        return hint
    origin: Any = Union if get_origin(hint) is UnionType else get_origin(hint)
    return origin[members if len(members) > 1 else members[0]]
