"""The event of a call, which all languages share: the meta names the task, and the payload has its arguments."""

import re

from .._core.exact_json import loads
from .._core.values import Fields
from ..errors import GiveUpError
from ..models import Event

GROUP = "workers"

_META_KEY = "task"
# The name is also that of the task's schedule, which has at most 80 bytes.
_NAME = re.compile(r"[A-Za-z0-9_.:-]{1,80}")


def check_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        raise ValueError(f"{name!r} cannot name a task; give name= with 1 to 80 of A-Z, a-z, 0-9 and _.:-")


def meta_of(name: str) -> dict[str, str]:
    return {_META_KEY: name}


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
