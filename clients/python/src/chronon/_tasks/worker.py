"""Prepares a topic for its tasks, and dispatches the deliveries of its consumer by name."""

from collections.abc import Callable
from concurrent import futures
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import Any, NamedTuple, TypedDict

from .._core.cluster import log
from .._core.failures import reason_of
from .._core.values import Span
from .._sync.client import Chronon
from .._sync.consumer import Delivery
from ..errors import ConflictError, GiveUpError, InvalidRequestError, NotFoundError
from . import envelope
from .runner import Runner
from .task import Task

GROUP = "workers"
# Workers of two versions that start together may each change the group's settings.
GROUP_UPDATES_MAX = 3
POSTPONEMENT_SECONDS_FIRST = 15
POSTPONEMENT_SECONDS_MAX = 3600


class GroupSettings(TypedDict):
    max_attempts: int
    backoff: Span
    max_backoff: Span
    lease: Span


class Cron(NamedTuple):
    expression: str
    zone: str | None


@dataclass(frozen=True)
class Declarations:
    settings: GroupSettings
    tasks: dict[str, Task[..., Any]] = field(default_factory=dict)
    crons: dict[str, Cron] = field(default_factory=dict)


class UnknownCallError(Exception):
    """This worker lacks the task or takes other arguments. One of another version may know the call."""


class Worker:
    """One run of a worker."""

    def __init__(
        self, client: Chronon, topic: str, declarations: Declarations, *, until_idle: bool = False
    ) -> None:
        self._client = client
        self._topic = topic
        self._declarations = declarations
        self._consumer = client.consume(topic, GROUP, until_idle=until_idle, **declarations.settings)
        self._deadline: futures.Future[BaseException | None] = futures.Future()

    def run(self, concurrency: int) -> None:
        """Runs calls until `stop`. After `abandon`, their functions go on until the process exits."""
        runner = Runner(concurrency)
        try:
            self._consume(partial(self._handle, runner), concurrency)
        finally:
            if not self._deadline.done():
                runner.close()

    def drain(self) -> int:
        runner = Runner(1)
        call_count = 0
        first_failure: Exception | None = None

        def handle(delivery: Delivery) -> None:
            nonlocal call_count, first_failure
            call_count += 1
            try:
                self._handle(runner, delivery)
            except Exception as error:
                first_failure = first_failure or error
                raise

        try:
            self._consume(handle, 1)
        finally:
            runner.close()
        if first_failure is not None:
            raise first_failure
        return call_count

    def stop(self) -> None:
        """Claims no more, and lets the running calls finish."""
        self._consumer.stop()

    def abandon(self) -> None:
        """Gives the running calls back. The process must then exit, or they would run twice at once."""
        self._deadline.set_result(None)

    def _consume(self, handler: Callable[[Delivery], None], concurrency: int) -> None:
        self._declare()
        for _ in range(GROUP_UPDATES_MAX):
            try:
                return self._consumer.run(handler, concurrency=concurrency)
            except (ConflictError, InvalidRequestError) as refusal:
                # Only a refusal leads to an update, so a worker with unchanged settings needs no right to it.
                self._update_group(refusal)
        return self._consumer.run(handler, concurrency=concurrency)

    def _declare(self) -> None:
        try:
            self._client.groups.list(self._topic)
        except NotFoundError:
            self._client.topics.create(self._topic)
        for name, cron in self._declarations.crons.items():
            meta = envelope.meta_of(name)
            self._client.schedules.set(self._topic, name, {}, cron=cron.expression, zone=cron.zone, meta=meta)

    def _update_group(self, refusal: Exception) -> None:
        try:
            self._client.groups.update(self._topic, GROUP, **self._declarations.settings)
        except NotFoundError as cause:
            raise refusal from cause
        log.info("changed the settings of consumer group %r to %s", GROUP, self._declarations.settings)

    def _handle(self, runner: Runner, delivery: Delivery) -> None:
        """Raises each failure, also one that it has settled, so that the consumer logs it."""
        try:
            outcome = runner.start(self._resolve(delivery), delivery)
            futures.wait([outcome, self._deadline], return_when=futures.FIRST_COMPLETED)
            if not outcome.done():
                log.warning("giving back event %r, which has not finished in time", delivery.id)
                delivery.release()
            elif (failure := outcome.result()) is not None:
                raise failure
        except GiveUpError as error:
            delivery.fail(reason_of(error), give_up=True)
            raise
        except UnknownCallError as error:
            delivery.fail(reason_of(error), retry_in=_postponement(delivery.attempt))
            raise

    def _resolve(self, delivery: Delivery) -> Callable[[], object]:
        name = envelope.read_name(delivery)
        arguments = envelope.read_arguments(delivery)
        task = self._declarations.tasks.get(name)
        if task is None:
            raise UnknownCallError(f"this worker has no task {name!r}")
        try:
            task._parameters.check(arguments)
        except TypeError as cause:
            raise UnknownCallError(str(cause)) from None
        return partial(task, **arguments)


def _postponement(attempt: int) -> timedelta:
    """Returns a wait that outlasts a deployment within the attempts, however short the group's backoff is."""
    doublings = min(attempt - 1, POSTPONEMENT_SECONDS_MAX.bit_length())
    return timedelta(seconds=min(POSTPONEMENT_SECONDS_FIRST << doublings, POSTPONEMENT_SECONDS_MAX))
