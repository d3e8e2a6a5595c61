"""Reads and writes JSON without rounding. A number that a `float` would change is a `Decimal`."""

import json
import uuid
from collections.abc import Mapping
from decimal import Context, Decimal, InvalidOperation
from typing import Any, NoReturn

# The program's own context may turn an error into NaN.
_STRICT = Context(traps=[InvalidOperation])


def loads(text: str | bytes) -> Any:
    """Parses JSON, or raises `ValueError`."""
    try:
        if not isinstance(text, str):
            text = text.decode(json.detect_encoding(text), "surrogatepass")
        return _DECODER.decode(text)
    except (InvalidOperation, RecursionError) as cause:
        raise ValueError("the JSON is nested too deeply, or has too large an exponent") from cause


def dumps(value: object) -> bytes:
    """Serializes JSON. NaN and infinities raise `ValueError`, and other objects `TypeError`."""
    # The encoder cannot write given digits, so they pass through it as a string with a random prefix.
    marker = ""

    def convert(item: object) -> object:
        nonlocal marker
        if isinstance(item, Mapping):
            return dict(item)
        if not isinstance(item, Decimal):
            raise TypeError(f"a {type(item).__name__} is not JSON; convert it, or publish str or bytes")
        if not item.is_finite():
            _refuse(str(item))
        marker = marker or uuid.uuid4().hex
        return f"{marker}{Decimal(item)}"

    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=convert)
    if marker:
        first, *numbers = text.split(f'"{marker}')
        text = first + "".join(part.replace('"', "", 1) for part in numbers)
    return text.encode()


def _integer(text: str) -> int | Decimal:
    try:
        return int(text)
    except ValueError:
        # Python limits the digits of an `int`, by default to 4,300.
        return Decimal(text, _STRICT)


def _fraction(text: str) -> float | Decimal:
    nearest = float(text)
    if repr(nearest) == text:
        return nearest
    exact = Decimal(text, _STRICT)
    # Programs write a float with the fewest digits that identify it, or else with 17.
    return nearest if exact in (Decimal(repr(nearest)), Decimal(f"{nearest:.17g}")) else exact


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not JSON")


# `json.loads` would build one for each text, which costs more than parsing a short one.
_DECODER = json.JSONDecoder(parse_int=_integer, parse_float=_fraction, parse_constant=_refuse)
