"""Describes calls as the results of Django's task framework."""

import json
import re
from datetime import datetime, timedelta
from typing import Any, TypeAlias

from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError

from .._core.values import Fields
from .._tasks.envelope import GROUP
from ..models import Attempt, EventDetail, Outcome

AnyTask: TypeAlias = "Task[..., Any]"
AnyResult: TypeAlias = "TaskResult[..., Any]"

# For a failure without an exception, such as a timeout.
_OTHER_FAILURE = "chronon.CallFailedError"


def new_result(task: AnyTask, id: str, arguments: Fields, enqueued_at: datetime | None) -> AnyResult:
    """The arguments are in their JSON form, as Django requires."""
    return TaskResult(
        task=task,
        id=id,
        status=TaskResultStatus.READY,
        enqueued_at=enqueued_at,
        started_at=None,
        finished_at=None,
        last_attempted_at=None,
        args=[],
        kwargs=arguments,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def update(result: AnyResult, **fields: object) -> None:
    """Django's own backends change the frozen result in this way."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def stored_result(task: AnyTask, event: EventDetail, outcome: Outcome) -> AnyResult:
    """Leaves out the return value."""
    result = new_result(task, event.id, json.loads(event.data or b"{}"), event.accepted)
    delivery = next((each for each in outcome.deliveries if each.group == GROUP), None)
    state = delivery.status if delivery else outcome.status
    attempts = [each for each in delivery.attempts if each.outcome != "released"] if delivery else []
    result.worker_ids.extend(each.worker or "" for each in attempts)
    result.errors.extend(_error_of(each) for each in attempts if each.outcome == "failed")
    if attempts:
        update(result, started_at=_start_of(attempts[0]), last_attempted_at=_start_of(attempts[-1]))
    if outcome.finished:
        status = TaskResultStatus.SUCCESSFUL if state == "processed" else TaskResultStatus.FAILED
        update(result, status=status, finished_at=attempts[-1].at if attempts else None)
    elif state == "open":
        update(result, status=TaskResultStatus.RUNNING)
    return result


def other_failure(reason: str) -> TaskError:
    return TaskError(exception_class_path=_OTHER_FAILURE, traceback=reason)


def _start_of(attempt: Attempt) -> datetime:
    return attempt.at - timedelta(milliseconds=attempt.duration_ms or 0)


def _error_of(attempt: Attempt) -> TaskError:
    name = (attempt.reason or "").partition(":")[0]
    # Only the stack trace has the module of the exception's class.
    paths = re.findall(rf"^((?:[\w<>]+\.)*{re.escape(name)})(?::|$)", attempt.stack or "", re.MULTILINE)
    if not (paths and attempt.stack):
        return other_failure(attempt.reason or "")
    path = paths[-1] if "." in paths[-1] else f"builtins.{paths[-1]}"
    return TaskError(exception_class_path=path, traceback=attempt.stack)
