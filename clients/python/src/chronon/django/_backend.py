"""Runs the tasks of Django's framework. Each queue is a topic of its name."""

import json
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Unpack, cast

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS
from django.tasks import (
    DEFAULT_TASK_BACKEND_ALIAS,
    DEFAULT_TASK_QUEUE_NAME,
    TaskContext,
    TaskResult,
    TaskResultStatus,
    task_backends,
)
from django.tasks import Task as DjangoTask
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone

from .._core.exact_json import loads
from .._core.failures import stack_of
from .._core.job_options import JobOptions, check_job
from .._core.values import Fields, Span, present
from .._sync.client import Chronon
from .._tasks.call import result_of
from .._tasks.context import current_delivery
from .._tasks.declarations import Definition
from .._tasks.envelope import GROUP, CallOptions
from .._tasks.registry import Tasks, cron_of
from .._tasks.signature import Signature
from .._tasks.task import Caller, Prepared
from ..errors import NotFoundError, PostponeError
from ..models import Overlap
from . import _results
from ._database import Outbox, fresh_connections
from ._results import AnyResult, AnyTask

_SETTINGS = ("max_attempts", "backoff", "max_backoff", "lease")
# Django's priorities go from -100 to 100, the most urgent.
_STRONG_PRIORITY = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class Task(DjangoTask):  # type: ignore[type-arg]
    """What `django.tasks.task` returns. Its further arguments mean the same as in `Tasks.task`."""

    task_name: str | None = None
    """The default is the module and the name of the function."""
    cron: str | None = None
    zone: str | None = None
    overlap: Overlap | None = None
    flow: str | None = None
    max_attempts: int | None = None
    backoff: Span | None = None
    max_backoff: Span | None = None
    backoff_jitter: int | None = None
    timeout: Span | None = None

    def options(self, **options: Unpack[CallOptions]) -> Caller[..., Any]:
        """Returns Chronon's own caller, which has ids, replacements, `enqueue_many` and `schedule`."""
        tasks = get_tasks(self.queue_name, self.backend)
        own: Fields = _job_of(self)
        if self.run_after is not None:
            # Without time zones, Django's times are local ones.
            own["at"] = (
                timezone.make_aware(self.run_after) if timezone.is_naive(self.run_after) else self.run_after
            )
        caller: Caller[..., Any] = Caller(
            tasks, tasks._declarations.tasks[_name_of(self)], cast(CallOptions, own)
        )
        return caller.options(**options)

    def prepare(self, /, *args: Any, **kwargs: Any) -> Prepared[Any]:
        """Returns a call for a fan-out or a chain."""
        return self.options().prepare(*args, **kwargs)


@dataclass
class _Queues:
    """The state of one backend. Django makes a `Backend` for each thread."""

    outbox: Outbox
    by_name: dict[str, Tasks] = field(default_factory=dict)
    declared: dict[str, Task] = field(default_factory=dict)


_queues_by_backend: dict[str, _Queues] = {}


class Backend(BaseTaskBackend):
    """For the setting `TASKS`. Its `OPTIONS` are the settings of `Tasks`, `client` and `database`."""

    task_class = Task
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._queues = _queues_by_backend.get(alias) or _queues_by_backend.setdefault(
            alias, self._create_queues()
        )

    def validate_task(self, task: AnyTask) -> None:
        """Django calls this for each declaration, and so the backend learns of its tasks."""
        super().validate_task(task)
        if not isinstance(task, Task):
            raise InvalidTask(
                f"its workers do not know {task.module_path}; declare it with backend={self.alias!r}"
            )
        known = self._queues.declared.get(_name_of(task))
        if known is None:
            self._declare(task)
        elif known.module_path != task.module_path:
            raise InvalidTask(f"{known.module_path} already has the task_name {_name_of(task)!r}")

    def enqueue(self, task: AnyTask, args: Any, kwargs: dict[str, Any]) -> "TaskResult[Any, Any]":
        self.validate_task(task)
        caller = cast(Task, task).options()
        event = caller._event(tuple(args), kwargs)
        result = _results.new_result(task, caller._send(event).id, event["payload"], timezone.now())
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> AnyResult:
        for tasks in self._queues.by_name.values():
            # A call reaches the cluster before it leaves the outbox, so this order cannot miss it.
            result = self._find_in_outbox(tasks, result_id) or self._find_in_cluster(tasks, result_id)
            if result is not None:
                return result
        raise TaskResultDoesNotExist(result_id)

    def _create_queues(self) -> _Queues:
        place = f"TASKS[{self.alias!r}]"
        if unknown := self.options.keys() - {*_SETTINGS, "client", "database"}:
            raise ImproperlyConfigured(f"{place}['OPTIONS'] has the unknown key {min(unknown)!r}")
        if not self.queues:
            raise ImproperlyConfigured(f"{place}['QUEUES'] must name at least one queue")
        queues = _Queues(Outbox(self.options.get("database", DEFAULT_DB_ALIAS)))
        client = Chronon(**self.options.get("client", {}))
        settings = {name: self.options[name] for name in _SETTINGS if name in self.options}
        for name in sorted(self.queues):
            queues.by_name[name] = Tasks(name, client=client, outbox=queues.outbox, **settings)
            queues.by_name[name].around_run(fresh_connections)
        return queues

    def _declare(self, task: Task) -> None:
        """Adds the task to every queue, because `using(queue_name=...)` may send it to any."""
        name = _name_of(task)
        job = cast(JobOptions, _job_of(task))
        try:
            check_job(job)
            cron = cron_of(task.cron, task.zone, task.overlap)
            signature = Signature(name, task.func, skipped_count=int(task.takes_context))
            for queue_name, tasks in self._queues.by_name.items():
                own_cron = cron if queue_name == task.queue_name else None
                tasks._add(Definition(name, partial(_run, task), signature, job, own_cron))
        except (TypeError, ValueError) as cause:
            raise InvalidTask(str(cause).replace("give name=", "give task_name=")) from cause
        self._queues.declared[name] = task

    def _find_in_outbox(self, tasks: Tasks, id: str) -> AnyResult | None:
        row = self._queues.outbox.find(tasks.topic, id)
        if row is None:
            return None
        text, error = row
        event = loads(text)
        task = self._queues.declared.get(event["meta"]["task"])
        if task is None:
            return None
        result = _results.new_result(task, id, event["payload"], None)
        if error is not None:
            _results.update(result, status=TaskResultStatus.FAILED, errors=[_results.other_failure(error)])
        return result

    def _find_in_cluster(self, tasks: Tasks, id: str) -> AnyResult | None:
        try:
            event = tasks.client.events.get(tasks.topic, id)
            outcome = tasks.client.events.outcome(tasks.topic, id, group=GROUP)
        except NotFoundError:
            return None
        name = event.meta.get("task", "")
        if name not in self._queues.declared:
            return None
        result = _results.stored_result(self._queues.declared[name], event, outcome)
        if result.status == TaskResultStatus.SUCCESSFUL:
            value = tasks._declarations.tasks[name].signature.decode_result(result_of(id, outcome))
            _results.update(result, _return_value=value)
        return result


def get_tasks(queue_name: str = DEFAULT_TASK_QUEUE_NAME, backend: str = DEFAULT_TASK_BACKEND_ALIAS) -> Tasks:
    """Returns the `Tasks` of a queue, for its hooks, its fan-outs and its tests."""
    found = task_backends[backend]
    if not isinstance(found, Backend):
        raise ImproperlyConfigured(f"TASKS[{backend!r}]['BACKEND'] must be 'chronon.django.Backend'")
    if queue_name not in found.queues:
        raise ImproperlyConfigured(f"TASKS[{backend!r}]['QUEUES'] has no queue {queue_name!r}")
    return found._queues.by_name[queue_name]


def _name_of(task: Task) -> str:
    return task.task_name or task.module_path


def _job_of(task: Task) -> Fields:
    options = {name: getattr(task, name) for name in JobOptions.__annotations__}
    return present(options | {"priority": _priority_of(task.priority)})


def _priority_of(priority: int) -> int | None:
    if priority == 0:
        return None
    if priority > 0:
        return 1 if priority >= _STRONG_PRIORITY else 2
    return 5 if priority <= -_STRONG_PRIORITY else 4


def _run(task: Task, /, **arguments: object) -> object:
    """Runs an async task in its own event loop, so that its queries use the connections of this thread."""
    delivery = current_delivery()
    result = _results.new_result(task, delivery.id, json.loads(delivery.data or b"{}"), delivery.accepted)
    now = timezone.now()
    # Django counts the attempts by their workers, whose names a delivery lacks.
    workers = [GROUP] * delivery.attempt
    _results.update(
        result, status=TaskResultStatus.RUNNING, started_at=now, last_attempted_at=now, worker_ids=workers
    )
    task_started.send(Backend, task_result=result)
    context = [TaskContext(task_result=result)] if task.takes_context else []
    try:
        value = task.call(*context, **arguments)
    except PostponeError:
        raise
    except BaseException as error:
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        result.errors.append(TaskError(exception_class_path=path, traceback=stack_of(error)))
        _results.update(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
        task_finished.send(Backend, task_result=result)
        raise
    _results.update(
        result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now(), _return_value=value
    )
    task_finished.send(Backend, task_result=result)
    return value
