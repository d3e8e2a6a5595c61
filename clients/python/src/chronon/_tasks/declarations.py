"""All that a program has declared for one topic."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias, TypedDict

from .._core.job_options import JobOptions
from .._core.values import Span
from .._sync.consumer import Delivery
from ..models import Overlap
from .outbox import Outbox
from .signature import Signature

EnqueueHook: TypeAlias = Callable[[str, dict[str, str]], object]
"""Gets the name of the task and the meta of a call, which it may change."""
RunHook: TypeAlias = Callable[[str, Delivery], AbstractContextManager[object]]
"""Gets the name of the task and the delivery, and returns a context manager."""


class GroupSettings(TypedDict):
    max_attempts: int
    backoff: Span
    max_backoff: Span
    lease: Span


class Cron(NamedTuple):
    expression: str
    zone: str | None
    overlap: Overlap | None


@dataclass(frozen=True)
class Definition:
    name: str
    function: Callable[..., object]
    """Takes the arguments by name."""
    signature: Signature
    job: JobOptions
    cron: Cron | None


@dataclass(frozen=True)
class Declarations:
    settings: GroupSettings
    outbox: Outbox | None
    tasks: dict[str, Definition] = field(default_factory=dict)
    enqueue_hooks: list[EnqueueHook] = field(default_factory=list)
    run_hooks: list[RunHook] = field(default_factory=list)
