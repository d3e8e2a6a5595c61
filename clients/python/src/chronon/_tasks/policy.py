"""Decides how a call is settled. A node enforces the options of an event, and a worker those of its task."""

import random
from dataclasses import dataclass
from typing import TypeAlias

from .._core.delivery import BaseDelivery, failure_fields, stack_fields
from .._core.job_options import JobOptions
from .._core.settlements import Settlement
from .._core.spans import seconds_of
from .._core.values import Fields
from .declarations import Declarations, GroupSettings

POSTPONEMENT_SECONDS_MIN = 5
POSTPONEMENT_SECONDS_MAX = 300
UNKNOWN_AGE_SECONDS_MAX = 86_400
_DOUBLINGS_MAX = 40


@dataclass(frozen=True)
class Returned:
    report: Fields


@dataclass(frozen=True)
class Failed:
    reason: str
    stack: str | None = None
    is_final: bool = False


@dataclass(frozen=True)
class Postponed:
    seconds: float


@dataclass(frozen=True)
class Unknown:
    """This worker lacks the task, or takes other arguments. One of another version may know the call."""

    reason: str


@dataclass(frozen=True)
class Over:
    """The task has settled its delivery, or has stopped because it had lost it."""


Ending: TypeAlias = Returned | Failed | Postponed | Unknown | Over


def group_settings(declarations: Declarations) -> GroupSettings:
    """Gives the group the highest limit of attempts, because a worker can only lower it for a task."""
    settings = declarations.settings
    limits = [task.job.get("max_attempts") for task in declarations.tasks.values()]
    given = [settings["max_attempts"], *(limit for limit in limits if limit is not None)]
    return settings | {"max_attempts": 0 if 0 in given else max(given)}


@dataclass(frozen=True)
class Terms:
    """The options that a worker applies to the deliveries of one task."""

    job: JobOptions
    settings: GroupSettings
    max_attempts: int
    """0 if the worker enforces no limit."""

    def timeout_of(self, delivery: BaseDelivery) -> float | None:
        timeout = delivery.timeout or self.job.get("timeout")
        return None if timeout is None else seconds_of("timeout", timeout)

    def has_attempt(self, delivery: BaseDelivery, attempt: int) -> bool:
        return delivery.max_attempts is not None or self.max_attempts == 0 or attempt <= self.max_attempts

    def backoff_of(self, delivery: BaseDelivery) -> float | None:
        """Follows the rule of a node. Returns None if that node knows all that it needs."""
        names = ("backoff", "max_backoff", "backoff_jitter")
        if all(self.job.get(name) is None or getattr(delivery, name) is not None for name in names):
            return None
        own_first = delivery.backoff or self.job.get("backoff")
        own_longest = delivery.max_backoff or self.job.get("max_backoff")
        first = seconds_of("backoff", self.settings["backoff"] if own_first is None else own_first)
        longest = seconds_of(
            "max_backoff", self.settings["max_backoff"] if own_longest is None else own_longest
        )
        if own_longest is None and own_first is not None:
            longest = max(longest, first)
        jitter = (
            self.job.get("backoff_jitter") if delivery.backoff_jitter is None else delivery.backoff_jitter
        )
        wait = min(first * (1 << min(delivery.attempt - 1, _DOUBLINGS_MAX)), longest)
        return wait * (1 - random.uniform(0, jitter or 0) / 100)


def terms_by_task(declarations: Declarations) -> dict[str, Terms]:
    settings = declarations.settings
    is_group_raised = group_settings(declarations) != settings
    default = settings["max_attempts"] if is_group_raised else 0
    terms = {}
    for name, task in declarations.tasks.items():
        limit = task.job.get("max_attempts")
        terms[name] = Terms(task.job, settings, default if limit is None else limit)
    return terms


def judge_unknown(ending: Unknown, age_seconds: float) -> Postponed | Failed:
    """Outlasts a deployment, and still ends a call that no worker will ever know."""
    if age_seconds >= UNKNOWN_AGE_SECONDS_MAX:
        return Failed(f"no worker has taken the call within 24 hours: {ending.reason}", is_final=True)
    return Postponed(min(max(age_seconds / 4, POSTPONEMENT_SECONDS_MIN), POSTPONEMENT_SECONDS_MAX))


def settlement_of(
    delivery: BaseDelivery, ending: Returned | Failed | Postponed, terms: Terms | None
) -> Settlement:
    match ending:
        case Returned(report):
            return Settlement(delivery, "ack", report=report)
        case Postponed(seconds):
            return Settlement(delivery, "release", {"retry_in": _span_of(seconds)})
        case Failed(reason, stack, is_final):
            give_up = is_final or (
                terms is not None and not terms.has_attempt(delivery, delivery.attempt + 1)
            )
            backoff = None if give_up or terms is None else terms.backoff_of(delivery)
            fields = failure_fields(reason, None if backoff is None else _span_of(backoff), give_up)
            is_stale = delivery._lease.transaction_error is not None
            return Settlement(delivery, "fail", fields, stack_fields(stack), may_be_stale=is_stale)


def _span_of(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"
