"""The event of a call, which all languages share: the meta names the task, and the payload has its arguments."""

import re
from collections.abc import Mapping
from typing import Any

from .._core import values
from .._core.exact_json import loads
from .._core.job_options import JobOptions, check_job, job_fields
from .._core.values import Fields, Span, Time
from .._operations.events import new_id
from ..errors import DuplicateCallError, GiveUpError
from ..models import Event, Receipt

GROUP = "workers"

_META_KEY = "task"
DECLARED_BY = "declared_by"
PARTS = "parts"
PREVIOUS = "previous"
_RESERVED_META = (_META_KEY, DECLARED_BY, PARTS, PREVIOUS, "content-type", "partition_key")
_FAILED_STATES = ("dead", "discarded", "dropped", "expired")
_ID_BYTES_MAX = 128
_META_BYTES_MAX = 64 << 10
# The name is also that of the task's schedule, which has at most 80 bytes.
_NAME = re.compile(r"[A-Za-z0-9_.:-]{1,80}")


class CallOptions(JobOptions, total=False):
    """The options of one call. They mean the same as in `publish`, and override those of the task."""

    delay: Span
    at: Time
    zone: str
    id: str
    ttl: Span
    meta: Mapping[str, str]
    replace: bool
    """True to take the place of the scheduled or cancelled call of this `id`."""
    debounce: bool
    """As `replace`, but the call is stored even if the last one of its `id` has fallen due."""
    max_wait: Span
    """A series of replacements is due at most this long after its first."""
    transaction: object
    """The session or connection of SQLAlchemy in whose transaction the call goes to the outbox."""


def check_options(options: CallOptions) -> None:
    if unknown := options.keys() - CallOptions.__optional_keys__:
        raise TypeError(f"options() got an unexpected keyword argument {min(unknown)!r}")
    check_job(job_of(options))
    id = options.get("id")
    if id is not None and not 0 < len(str(id).encode()) <= _ID_BYTES_MAX:
        raise ValueError(f"{id=} must have 1 to {_ID_BYTES_MAX} bytes")


def job_of(options: Mapping[str, Any]) -> Any:
    return {name: value for name, value in options.items() if name in JobOptions.__optional_keys__}


def build_event(name: str, arguments: Fields, options: CallOptions, meta: Mapping[str, str]) -> Fields:
    """Returns the body of a publish. That of a replacement has the field `debounce`."""
    event = values.content(arguments, None, meta_of(name, meta), options.get("ttl"))
    event |= values.timing(options.get("delay"), options.get("at"), options.get("zone"))
    event |= job_fields(job_of(options))
    id = options.get("id")
    event |= {"id": new_id()} if id is None else {"id": id, "compare": True}
    max_wait = values.span("max_wait", options.get("max_wait"))
    if options.get("replace") or options.get("debounce"):
        if id is None:
            raise ValueError("replace= and debounce= need id=, which names the call to replace")
        event |= {"debounce": bool(options.get("debounce"))} | values.present({"max_wait": max_wait})
        if "at" not in event:
            event.setdefault("in", "0s")
    elif max_wait is not None:
        raise ValueError("max_wait= needs replace=True or debounce=True")
    return event


def refusal_of(receipt: Receipt, *, is_part: bool) -> DuplicateCallError | None:
    """Returns the error for a call that a node has taken for a repeat, and that will not run."""
    if receipt.status != "duplicate":
        return None
    if receipt.differs:
        holder = "a call with another task or other arguments"
    # A failed part has had its turn, and must not keep a repeated fan-out from its final step.
    elif receipt.state == "cancelled" or (receipt.state in _FAILED_STATES and not is_part):
        holder = f"a call that is {receipt.state}"
    else:
        return None
    remedy = "give another id, replace=True if that call is scheduled or cancelled, or else debounce=True"
    error = DuplicateCallError(f"the id {receipt.id!r} belongs to {holder}; {remedy}", "duplicate")
    error.field = "id"
    error.state = receipt.state
    return error


def check_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        raise ValueError(f"{name!r} cannot name a task; give name= with 1 to 80 of A-Z, a-z, 0-9 and _.:-")


def meta_of(name: str, meta: Mapping[str, str]) -> dict[str, str]:
    size = 0
    for key, value in meta.items():
        if not (isinstance(key, str) and isinstance(value, str)):
            raise TypeError(f"meta takes strings, and not {key!r}: {value!r}")
        if key.lower() in _RESERVED_META:
            raise ValueError(f"the meta {key!r} of a call is reserved; choose another key")
        size += len(key.encode()) + len(value.encode())
    if size > _META_BYTES_MAX:
        raise ValueError(f"meta has {size} bytes, and the limit is {_META_BYTES_MAX}")
    return {**meta, _META_KEY: name}


def read_name(event: Event) -> str:
    if _META_KEY not in event.meta:
        raise GiveUpError(f"the event is not a call, because it lacks the meta {_META_KEY!r}")
    return event.meta[_META_KEY]


def read_arguments(event: Event) -> Fields:
    # The bytes count, because a publisher without a client library may give no content type.
    try:
        arguments = loads(event.data or b"{}")
    except ValueError as cause:
        raise GiveUpError(f"the payload of a call must be a JSON object: {cause}") from cause
    if not isinstance(arguments, dict):
        raise GiveUpError("the payload of a call must be a JSON object")
    return arguments
