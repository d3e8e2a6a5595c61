"""Converts arguments to their form in the API, and refuses ambiguous ones."""

import base64
import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, TypeAlias
from urllib.parse import quote

Span: TypeAlias = timedelta | str
"""A `timedelta`, or a string with units such as "90s" or "1mo"."""
Time: TypeAlias = datetime | str
"""An aware `datetime`, or a string such as "2027-01-05T09:00Z"."""
Fields: TypeAlias = dict[str, Any]

BINARY = "application/octet-stream"
_UNRESERVED = re.compile(r"[A-Za-z0-9_.~-]+")
_LOCAL_TIME = re.compile(r"\s*\d{4}-\d\d-\d\d([Tt ]+[\d:.,]+)?\s*")


def span(name: str, value: Span | None) -> str | None:
    if value is None or isinstance(value, str):
        return value
    if not isinstance(value, timedelta):
        raise TypeError(f'{name}={value!r} is not a span; give a timedelta or a string such as "30s"')
    if value < timedelta(0):
        raise ValueError(f"{name}={value!r} is negative; give a span of zero or more")
    # Round up, so that no event is early.
    return f"{-(-value // timedelta(milliseconds=1))}ms"


def time(name: str, value: Time | None, zone: str | None = None) -> str | None:
    if value is None:
        return None
    if isinstance(value, str):
        if zone is None and _LOCAL_TIME.fullmatch(value):
            raise ValueError(f"{name}={value!r} has no time zone; add Z or an offset, or give zone=")
        return value
    if not isinstance(value, datetime):
        raise TypeError(f"{name}={value!r} is not a time; give an aware datetime or an RFC 3339 string")
    if value.utcoffset() is None:
        raise ValueError(f"{name}={value!r} is a naive datetime; give it a tzinfo, such as datetime.UTC")
    return value.astimezone(UTC).isoformat().replace("+00:00", "Z")


def timing(delay: Span | None, at: Time | None, zone: str | None) -> Fields:
    if delay is not None and at is not None:
        raise ValueError("give either delay= or at=, and not both")
    if not isinstance(zone, str | None):
        raise TypeError(f'zone must be a name such as "Europe/Berlin", not a {type(zone).__name__}')
    return present({"in": span("delay", delay), "at": time("at", at, zone), "zone": zone})


def payload(name: str, value: object) -> Fields:
    if isinstance(value, bytes | bytearray | memoryview):
        return {f"{name}_base64": base64.b64encode(value).decode()}
    return {name: value}


def content(value: object, key: str | None, meta: Mapping[str, str] | None, ttl: Span | None) -> Fields:
    fields, pairs = payload("payload", value), dict(meta or {})
    # The type makes bytes read back as bytes, even if they are valid UTF-8.
    if "payload_base64" in fields and content_type(pairs) is None:
        pairs["content-type"] = BINARY
    return fields | present({"key": key, "meta": pairs or None, "ttl": span("ttl", ttl)})


def content_type(meta: Mapping[str, str]) -> str | None:
    for key, value in meta.items():
        if key.lower() == "content-type":
            return value.partition(";")[0].strip().lower()
    return None


def present(fields: Fields) -> Fields:
    return {name: value for name, value in fields.items() if value is not None}


def strings(value: str | list[str] | tuple[str, ...]) -> list[str]:
    return [value] if isinstance(value, str) else list(value)


def path(*segments: str) -> str:
    return "/v1/" + "/".join(map(_segment, segments))


def _segment(name: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"a name or id must be a string, and not {name!r}")
    if not name:
        raise ValueError("a name or id must not be empty")
    # URL parsers remove these two segments, even if they are percent-encoded.
    if name in (".", ".."):
        return f"={name}"
    # `quote` is slow even if it has nothing to do.
    return name if _UNRESERVED.fullmatch(name) else quote(name, safe="")
