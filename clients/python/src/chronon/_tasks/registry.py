"""Declares the tasks of one topic."""

import inspect
from collections.abc import Callable
from typing import Any, ParamSpec, Protocol, TypeVar, Unpack, overload

from .._core.job_options import JobOptions, job_fields
from .._core.values import Span
from .._operations.groups import group_options
from .._sync.client import Chronon
from ..models import Overlap
from . import envelope
from .task import Task
from .worker import Cron, Declarations, GroupSettings, Worker

P = ParamSpec("P")
R = TypeVar("R")


class Decorator(Protocol):
    def __call__(self, function: Callable[P, R], /) -> Task[P, R]: ...


class Tasks:
    """The tasks of one topic. Each worker of the topic should have all of them.

    Args:
        topic: The topic that holds the calls.
        client: The default is `Chronon()`. A test may replace the attribute of this name.
        max_attempts: The attempts before a call becomes a dead letter. 0 means no limit.
        backoff: The wait after the first failure. It doubles up to `max_backoff`.
        lease: The time after which an attempt fails, if its worker has died.
    """

    def __init__(
        self,
        topic: str = "tasks",
        *,
        client: Chronon | None = None,
        max_attempts: int = 10,
        backoff: Span = "5s",
        max_backoff: Span = "1h",
        lease: Span = "30s",
    ) -> None:
        if not isinstance(topic, str) or not topic or topic.endswith("*"):
            raise ValueError(f'{topic=} must be the name of one topic, such as "tasks"')
        if not isinstance(client, Chronon | None):
            raise TypeError("client= must be a Chronon, also for async tasks; call them with enqueue_async")
        settings = GroupSettings(
            max_attempts=max_attempts, backoff=backoff, max_backoff=max_backoff, lease=lease
        )
        # A bad span is refused here, and not first by a worker.
        group_options(**settings)
        self.topic = topic
        self.client = client or Chronon()
        self._declarations = Declarations(settings)

    @overload
    def task(self, function: Callable[P, R], /) -> Task[P, R]: ...

    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        cron: str | None = None,
        zone: str | None = None,
        overlap: Overlap | None = None,
        **job: Unpack[JobOptions],
    ) -> Decorator: ...

    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        cron: str | None = None,
        zone: str | None = None,
        overlap: Overlap | None = None,
        **job: Unpack[JobOptions],
    ) -> Task[..., Any] | Decorator:
        """Declares a function, sync or async, as a task. The default `name` is the function's.

        With `cron`, each worker declares a schedule of that name, which calls the task without arguments.
        `overlap="skip"` skips a run while the last is unfinished. The `JobOptions` apply to every call.
        """
        if cron is None and (zone is not None or overlap is not None):
            raise ValueError(f"{'overlap' if zone is None else 'zone'}= needs cron=")
        # A bad name or span is refused here, and not first by a call.
        job_fields(job)

        def declare(function: Callable[P, R], /) -> Task[P, R]:
            return self._declare(
                function, name, None if cron is None else Cron(cron, zone, overlap, job), job
            )

        return declare if function is None else declare(function)

    def drain(self) -> int:
        """For tests: starts as a worker does, runs the calls that are due, and returns their number.

        Failures are recorded as by a worker, and then the first one is raised.
        """
        return Worker(self.client, self.topic, self._declarations, until_idle=True).drain()

    def _declare(
        self, function: Callable[P, R], name: str | None, cron: Cron | None, job: JobOptions
    ) -> Task[P, R]:
        if not callable(function):
            raise TypeError(f"{function!r} is not a function; give the name of a task as name=")
        if name is None:
            name = str(getattr(function, "__name__", ""))
        envelope.check_name(name)
        if name in self._declarations.tasks:
            raise ValueError(f"topic {self.topic!r} already has a task {name!r}; give another name=")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"task {name!r} is a generator, so a call would not run its body")
        task = Task(self, name, function, job)
        if cron is not None:
            try:
                task._parameters.check({})
            except TypeError as cause:
                raise TypeError(f"{cause}; cron passes none, so give it a default") from None
            self._declarations.crons[name] = cron
        self._declarations.tasks[name] = task
        return task
