"""The parameters and the result of one task. Arguments travel by name, so that their order may change."""

import collections.abc
import inspect
import sys
from collections.abc import Callable, Mapping
from datetime import date, datetime, timedelta
from decimal import Decimal
from types import NoneType, SimpleNamespace
from typing import Any, Protocol, Unpack, get_args, get_origin, get_type_hints
from uuid import UUID

from .._core.cluster import log
from .._core.values import Fields
from .plain_json import copy_json

# Linters move the imports of these under `TYPE_CHECKING`.
_STANDARD_NAMES = {name: getattr(collections.abc, name) for name in ("Mapping", "Sequence", "Set")} | {
    each.__name__: each for each in (Decimal, UUID, date, datetime, timedelta)
}
# No parameter can have this name.
_RESULT = "return"


class Converter(Protocol):
    def encode(self, value: object) -> object: ...

    def decode(self, value: object) -> object: ...


class _Untyped:
    def __init__(self, place: str) -> None:
        self._place = place

    def encode(self, value: object) -> object:
        return copy_json(value, self._place)

    def decode(self, value: object) -> object:
        return value


class Signature:
    """Its methods raise `TypeError` or `ValueError`, which names the task and the parameter."""

    def __init__(self, task_name: str, function: Callable[..., object], *, skipped_count: int = 0) -> None:
        """The first `skipped_count` parameters do not come from the caller."""
        self._task_name = task_name
        self._function = function
        self._parameters = dict(list(_inspect(function).parameters.items())[skipped_count:])
        self._converters: dict[str, Converter] = {}
        self._rest: str | None = None
        self._positional: list[str] = []
        self._required: list[str] = []
        for name, parameter in self._parameters.items():
            if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
                raise TypeError(f"task {task_name!r}: '{parameter}' cannot be passed by name; take a list")
            if parameter.kind is parameter.VAR_KEYWORD:
                self._rest = name
            elif parameter.default is parameter.empty:
                self._required.append(name)
            if parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
                self._positional.append(name)

    def encode(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Fields:
        """Returns the arguments by name, as JSON. Defaults are left to the worker."""
        if len(args) > len(self._positional):
            raise TypeError(f"task {self._task_name!r}: too many positional arguments")
        given = dict(zip(self._positional, args, strict=False))
        if repeated := given.keys() & kwargs.keys():
            raise TypeError(f"task {self._task_name!r}: multiple values for argument {min(repeated)!r}")
        given |= kwargs
        self.check_names(given)
        # The declared order makes the payloads of equal calls equal.
        names = [name for name in self._parameters if name in given] + sorted(given.keys() - self._parameters)
        return {name: self._converter_of(name).encode(given[name]) for name in names}

    def decode(self, arguments: Fields) -> Fields:
        self.check_names(arguments)
        return {name: self._converter_of(name).decode(value) for name, value in arguments.items()}

    def encode_result(self, value: object) -> object:
        return self._converter(_RESULT).encode(value)

    def decode_result(self, value: object) -> object:
        return self._converter(_RESULT).decode(value)

    def check_names(self, arguments: Mapping[str, object]) -> None:
        for name in arguments:
            if name not in self._parameters and (self._rest is None or not isinstance(name, str)):
                raise TypeError(f"task {self._task_name!r}: got an unexpected keyword argument {name!r}")
        for name in self._required:
            if name not in arguments:
                raise TypeError(f"task {self._task_name!r}: missing a required argument: {name!r}")

    def _converter_of(self, argument: str) -> Converter:
        return self._converter(argument if argument in self._parameters else self._rest or argument)

    def _converter(self, name: str) -> Converter:
        """Builds it at its first use, because an annotation may name what is defined after the task."""
        if name not in self._converters:
            place = f"task {self._task_name!r}: {'the result' if name == _RESULT else name}"
            hint = self._hint_of(name, place)
            if hint in (Any, object) or get_origin(hint) is Unpack:
                self._converters[name] = _Untyped(place)
            else:
                # pydantic is slow to import, and a program without typed tasks does not need it.
                from .conversion import TypedConverter

                self._converters[name] = TypedConverter(hint, place)
        return self._converters[name]

    def _hint_of(self, name: str, place: str) -> Any:
        signature = _inspect(self._function)
        annotation = signature.return_annotation if name == _RESULT else signature.parameters[name].annotation
        if annotation is signature.empty:
            return Any
        holder = SimpleNamespace(__annotations__={name: NoneType if annotation is None else annotation})
        names = _STANDARD_NAMES | getattr(inspect.unwrap(self._function), "__globals__", {})
        try:
            hint = get_type_hints(holder, names, names, include_extras=True)[name]
        except (NameError, AttributeError, TypeError, SyntaxError) as error:
            log.warning("%s is plain JSON, because its type is unknown at run time: %s", place, error)
            return Any
        if name == _RESULT and get_origin(hint) in (collections.abc.Awaitable, collections.abc.Coroutine):
            return get_args(hint)[-1]
        return hint


def _inspect(function: Callable[..., object]) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)
