"""Declares the tasks of one topic."""

import inspect
from collections.abc import Callable, Iterable
from typing import Any, ParamSpec, Protocol, TypeVar, Unpack, overload

from .._core.job_options import JobOptions, check_job
from .._core.values import Span
from .._operations.groups import group_options
from .._sync.client import Chronon
from ..models import Overlap
from . import envelope, steps
from .call import Call
from .declarations import Cron, Declarations, Definition, EnqueueHook, GroupSettings, RunHook
from .outbox import Outbox
from .rehearsal import Rehearsal
from .signature import Signature
from .task import Prepared, Task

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
        outbox: The table for calls that are enqueued within a transaction of the application.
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
        outbox: Outbox | None = None,
    ) -> None:
        if not isinstance(topic, str) or not topic or topic.endswith("*"):
            raise ValueError(f'{topic=} must be the name of one topic, such as "tasks"')
        if not isinstance(client, Chronon | None):
            raise TypeError("client= must be a Chronon, also for async tasks; call them with enqueue_async")
        if not isinstance(outbox, Outbox | None):
            raise TypeError("outbox= must be an Outbox, such as chronon.sqlalchemy.Outbox(engine, metadata)")
        settings = GroupSettings(
            max_attempts=max_attempts, backoff=backoff, max_backoff=max_backoff, lease=lease
        )
        # A bad span is refused here, and not first by a worker.
        group_options(**settings)
        check_job({"max_attempts": max_attempts, "backoff": backoff, "max_backoff": max_backoff})
        self.topic = topic
        self.client = client or Chronon()
        self._declarations = Declarations(settings, outbox)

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

        With `cron`, the workers keep a schedule of that name, which calls the task without arguments.
        `overlap="skip"` skips a run while the last is unfinished. The `JobOptions` apply to every call.
        """
        declared_cron = cron_of(cron, zone, overlap)
        # A bad name or span is refused here, and not first by a call.
        check_job(job)

        def declare(function: Callable[P, R], /) -> Task[P, R]:
            if not callable(function):
                raise TypeError(f"{function!r} is not a function; give the name of a task as name=")
            task_name = str(getattr(function, "__name__", "")) if name is None else name
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError(f"task {task_name!r} is a generator, so a call would not run its body")
            definition = Definition(task_name, function, Signature(task_name, function), job, declared_cron)
            self._add(definition)
            return Task(self, definition, function)

        return declare if function is None else declare(function)

    def fan_out(
        self,
        parts: Iterable[Prepared[Any]],
        *,
        then: Prepared[R],
        id: str | None = None,
        transaction: object = None,
    ) -> Call[R]:
        """Enqueues up to 10,000 parts, and a final step that runs once they have all ended, in any way.

        After an error some parts may be stored. With the same `id` and parts, a repeat completes the rest.
        """
        return steps.send(self, steps.fan_out(self, list(parts), then, id), transaction)

    async def fan_out_async(
        self,
        parts: Iterable[Prepared[Any]],
        *,
        then: Prepared[R],
        id: str | None = None,
        transaction: object = None,
    ) -> Call[R]:
        """Does as `fan_out`, without blocking the event loop."""
        return await steps.send_async(self, steps.fan_out(self, list(parts), then, id), transaction)

    def chain(
        self, calls: Iterable[Prepared[Any]], *, id: str | None = None, transaction: object = None
    ) -> Call[Any]:
        """Enqueues up to 1,000 steps, and returns the last. Each runs once the one before has succeeded."""
        return steps.send(self, steps.chain(self, list(calls), id), transaction)

    async def chain_async(
        self, calls: Iterable[Prepared[Any]], *, id: str | None = None, transaction: object = None
    ) -> Call[Any]:
        """Does as `chain`, without blocking the event loop."""
        return await steps.send_async(self, steps.chain(self, list(calls), id), transaction)

    def on_enqueue(self, hook: EnqueueHook) -> EnqueueHook:
        """Calls `hook(task_name, meta)` in the caller before each call is sent. It may change the meta."""
        self._declarations.enqueue_hooks.append(hook)
        return hook

    def around_run(self, hook: RunHook) -> RunHook:
        """Runs each call inside the context manager `hook(task_name, delivery)`. The first is outermost."""
        if inspect.isgeneratorfunction(hook) or inspect.iscoroutinefunction(hook):
            raise TypeError(
                "the hook must return a context manager; decorate it with contextlib.contextmanager"
            )
        self._declarations.run_hooks.append(hook)
        return hook

    def drain(self) -> int:
        """For tests: runs the calls that are due in this thread, and returns their number.

        Failures are recorded as by a worker, and then the first one is raised.
        """
        with Rehearsal(self.client, self.topic, self._declarations) as rehearsal:
            rehearsal.drain()
        return rehearsal.call_count

    def advance(self, by: Span) -> int:
        """For tests: moves the time of a development node forward, and does as `drain` at each due time."""
        with Rehearsal(self.client, self.topic, self._declarations) as rehearsal:
            rehearsal.drain()
            rehearsal.advance(by)
            rehearsal.drain()
        return rehearsal.call_count

    def _add(self, definition: Definition) -> None:
        envelope.check_name(definition.name)
        if definition.name in self._declarations.tasks:
            raise ValueError(
                f"topic {self.topic!r} already has a task {definition.name!r}; give another name="
            )
        if definition.cron is not None:
            try:
                definition.signature.check_names({})
            except TypeError as cause:
                raise TypeError(f"{cause}; cron passes none, so give it a default") from None
        self._declarations.tasks[definition.name] = definition


def cron_of(expression: str | None, zone: str | None, overlap: Overlap | None) -> Cron | None:
    if expression is not None:
        return Cron(expression, zone, overlap)
    if zone is not None or overlap is not None:
        raise ValueError(f"{'overlap' if zone is None else 'zone'}= needs cron=")
    return None
