"""Builds models from JSON. Unknown fields are ignored, so that newer nodes may add some."""

import base64
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from datetime import datetime
from functools import cache
from types import UnionType
from typing import Any, TypeVar, get_args, get_origin, get_type_hints

from ..models import PartialList
from .exact_json import loads
from .values import BINARY, Fields, content_type

T = TypeVar("T")

UNPARSED = {"encoding": "text"}
"""The parameter with which a node returns the exact bytes of each payload."""


def decode(model: type[T], body: Fields, **known: object) -> T:
    if body.get("encoding"):
        body = body | _content(body)
    values = {
        # Most fields need no conversion, and the calls would be the largest cost of a delivery.
        name: body.get(name) if convert is _unchanged else convert(body.get(name))
        for name, convert in _converters(model)  # type: ignore[arg-type]
    }
    return model(**values | known)


def decode_list(model: type[T], body: Fields, rows: str) -> list[T]:
    """Decodes the field `rows`. A row may be a sum over partitions, so each learns of those that are down."""
    left_out = body.get("unavailable_partitions")
    if not left_out:
        return [decode(model, row) for row in body[rows]]
    return PartialList(
        (decode(model, row | {"unavailable_partitions": left_out}) for row in body[rows]), left_out
    )


@cache
def _converters(model: Any) -> list[tuple[str, Callable[[Any], Any]]]:
    hints = get_type_hints(model)
    return [(field.name, _converter(hints[field.name])) for field in fields(model) if field.init]


def _converter(hint: Any) -> Callable[[Any], Any]:
    origin = get_origin(hint)
    if origin is UnionType:
        inner = _converter(get_args(hint)[0])
        return inner if inner is _unchanged else lambda value: None if value is None else inner(value)
    if origin is list:
        item = _converter(get_args(hint)[0])
        return lambda values: [item(value) for value in values or []]
    if origin is dict:
        if not is_dataclass(model := get_args(hint)[1]):
            return lambda value: value or {}
        member = _converter(model)
        return lambda rows: {name: member(row) for name, row in (rows or {}).items()}
    if hint is datetime:
        return datetime.fromisoformat
    if hint is int:
        return int
    if isinstance(hint, type) and is_dataclass(hint):
        return lambda value: decode(hint, value)
    return _unchanged


def _unchanged(value: object) -> object:
    return value


def _content(body: Fields) -> Fields:
    if "result_base64" in body:
        return {"result": base64.b64decode(body["result_base64"])}
    if "result" in body:
        return {}
    if body["encoding"] == "base64":
        data = base64.b64decode(body["payload_base64"])
        return {"data": data, "payload": data}
    if body["encoding"] == "json":
        return {"payload": body["payload"]}
    text = body["payload"]
    data, kind = text.encode(), content_type(body.get("meta") or {}) or ""
    if kind == BINARY:
        return {"data": data, "payload": data}
    is_json = kind == "application/json" or kind.endswith("+json")
    return {"data": data, "payload": _json_or_text(text) if is_json else text}


def _json_or_text(text: str) -> object:
    """Follows the server's rule: a JSON string, and text that is not JSON, stay as they are."""
    try:
        value = loads(text)
    except ValueError:
        return text
    return text if isinstance(value, str) else value
