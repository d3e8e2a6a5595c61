"""Verifies webhook requests, which are signed as Standard Webhooks specifies."""

import base64
import hmac
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from secrets import token_bytes
from typing import Protocol
from urllib.parse import unquote

from ._core.values import strings
from .errors import SignatureError

_SECRET_BYTES = range(24, 65)
_META = "chronon-meta-"


class Headers(Protocol):
    """The headers of any web framework, in any letter case."""

    def items(self) -> Iterable[tuple[str, str]]: ...


@dataclass(frozen=True)
class Webhook:
    """An authentic request. The signature covers only `id`, `timestamp` and `body`."""

    id: str
    """The delivery key: the same in every attempt, and unique to the event. Deduplicate by it."""
    timestamp: datetime
    body: bytes
    topic: str | None
    event_id: str | None
    """The publisher's id, which other events may have too."""
    key: str | None
    attempt: int | None
    due: datetime | None
    meta: dict[str, str]


def generate_secret() -> str:
    """Returns a new signing secret for `endpoints.set` and `verify_webhook`."""
    return "whsec_" + base64.b64encode(token_bytes(32)).decode()


def verify_webhook(
    body: bytes,
    headers: Headers,
    secrets: str | list[str] | tuple[str, ...],
    *,
    tolerance: timedelta = timedelta(minutes=5),
    now: datetime | None = None,
) -> Webhook:
    """Returns the request's fields if one of the secrets has signed it within `tolerance` of `now`.

    `body` must be the bytes as they were received. Raises `SignatureError` for any other request.
    """
    if not isinstance(body, bytes | bytearray):
        raise TypeError(f"body must be the raw bytes of the request, and not a {type(body).__name__}")
    if not isinstance(tolerance, timedelta):
        raise TypeError(f"{tolerance=} is not a timedelta")
    if now is not None and now.utcoffset() is None:
        raise ValueError(f"{now=} is a naive datetime; give it a tzinfo, such as datetime.UTC")
    keys = [_key(secret) for secret in strings(secrets)]
    if not keys:
        raise ValueError("give at least one secret")

    fields = {name.lower(): value for name, value in headers.items()}
    id, stamp, signatures = (
        _required(fields, f"webhook-{name}") for name in ("id", "timestamp", "signature")
    )
    if not re.fullmatch(r"[0-9]{1,11}", stamp):
        raise SignatureError("the header webhook-timestamp is not a Unix time")
    signed = f"{id}.{stamp}.".encode(errors="replace") + body
    expected = [b"v1," + base64.b64encode(hmac.digest(key, signed, "sha256")) for key in keys]
    given = signatures.encode(errors="replace").split()
    if not any(hmac.compare_digest(ours, theirs) for ours in expected for theirs in given):
        raise SignatureError("no signature matches; check the secret, and that the body is unchanged")
    timestamp = datetime.fromtimestamp(int(stamp), UTC)
    if abs((now or datetime.now(UTC)) - timestamp) > tolerance:
        raise SignatureError(f"the request was signed at {timestamp}, more than {tolerance} from now")

    due_ms = _number(fields, "chronon-due")
    return Webhook(
        id=id,
        timestamp=timestamp,
        body=bytes(body),
        topic=_text(fields, "chronon-topic"),
        event_id=_text(fields, "chronon-message-id"),
        key=_text(fields, "chronon-ordering-key"),
        attempt=_number(fields, "chronon-attempt"),
        due=None if due_ms is None else datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=due_ms),
        meta=_meta(fields),
    )


def _key(secret: str) -> bytes:
    message = "a secret must be `whsec_` and the base64 of 24 to 64 bytes"
    encoded = secret.removeprefix("whsec_")
    try:
        key = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except ValueError as cause:
        raise ValueError(message) from cause
    if len(key) not in _SECRET_BYTES:
        raise ValueError(message)
    return key


def _required(fields: dict[str, str], name: str) -> str:
    if not fields.get(name):
        raise SignatureError(f"the header {name} is missing")
    return fields[name]


def _text(fields: dict[str, str], name: str) -> str | None:
    return unquote(fields[name]) if name in fields else None


def _number(fields: dict[str, str], name: str) -> int | None:
    return int(fields[name]) if re.fullmatch(r"[0-9]{1,14}", fields.get(name, "")) else None


def _meta(fields: dict[str, str]) -> dict[str, str]:
    case = {key.strip().lower(): key.strip() for key in fields.get("chronon-key-case", "").split(",")}
    pairs = ((name.removeprefix(_META), value) for name, value in fields.items() if name.startswith(_META))
    return {unquote(case.get(key, key)): unquote(value) for key, value in pairs}
