"""Prepares a topic for its tasks, and dispatches the deliveries of its consumer by name."""

import asyncio
import os
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple, TypedDict

from .._core.cluster import log
from .._core.exact_json import dumps
from .._core.failures import reason_of
from .._core.job_options import JobOptions
from .._core.values import Fields, Span
from .._sync.client import Chronon
from .._sync.consumer import Delivery
from ..errors import ConflictError, GiveUpError, InvalidRequestError, NotFoundError
from ..models import Overlap
from . import envelope
from .arguments import copy_json
from .envelope import GROUP
from .runner import Ending, Runner
from .task import Task

# Workers of two versions that start together may each change the group's settings.
GROUP_UPDATES_MAX = 3
POSTPONEMENT_SECONDS_FIRST = 15
POSTPONEMENT_SECONDS_MAX = 3600
RESULT_BYTES_MAX = 64 << 10


class GroupSettings(TypedDict):
    max_attempts: int
    backoff: Span
    max_backoff: Span
    lease: Span


class Cron(NamedTuple):
    expression: str
    zone: str | None
    overlap: Overlap | None
    job: JobOptions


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
        name = f"{socket.gethostname()}:{os.getpid()}"
        self._consumer = client.consume(
            topic, GROUP, until_idle=until_idle, worker=name, **declarations.settings
        )

    def run(self, concurrency: int) -> None:
        """Runs calls until `stop`."""
        runner = Runner()
        try:
            self._consume(partial(self._handle, runner.run), concurrency)
        finally:
            runner.close()

    def drain(self) -> int:
        runner = Runner()
        call_count = 0
        first_failure: Exception | None = None

        def run_apart(function: Callable[[], object], delivery: Delivery) -> Ending:
            # The thread of a test may have a running event loop, which that of a worker has not.
            return pool.submit(runner.run, function, delivery).result()

        def handle(delivery: Delivery) -> None:
            nonlocal call_count, first_failure
            call_count += 1
            try:
                self._handle(run_apart, delivery)
            except Exception as error:
                first_failure = first_failure or error
                raise

        try:
            with ThreadPoolExecutor(1, "chronon-task") as pool:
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
        self._consumer._abandon()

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
            self._client.schedules.set(
                self._topic,
                name,
                {},
                cron=cron.expression,
                zone=cron.zone,
                meta=meta,
                overlap=cron.overlap,
                **cron.job,
            )

    def _update_group(self, refusal: Exception) -> None:
        try:
            self._client.groups.update(self._topic, GROUP, **self._declarations.settings)
        except NotFoundError as cause:
            raise refusal from cause
        log.info("changed the settings of consumer group %r to %s", GROUP, self._declarations.settings)

    def _handle(self, run: Callable[[Callable[[], object], Delivery], Ending], delivery: Delivery) -> None:
        """Tells the consumer how to settle the delivery, and raises the call's failure."""
        try:
            value, error = run(self._resolve(delivery), delivery)
            if isinstance(error, asyncio.CancelledError) and delivery.lease_lost:
                # The renewal has logged the cause, and nothing is left to settle.
                delivery._lease.is_settled = True
            elif error is not None:
                raise error
            else:
                delivery._lease.result = _result_fields(delivery, value)
        except GiveUpError:
            delivery._lease.retry = {"give_up": True}
            raise
        except UnknownCallError:
            delivery._lease.retry = {"retry_in": _postponement(delivery.attempt)}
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


def _result_fields(delivery: Delivery, value: object) -> Fields:
    """Encodes a result, or leaves it out: the work is done, and must not run again for its result."""
    try:
        result = copy_json(value, "the result")
        if result is not None and (size := len(dumps(result))) > RESULT_BYTES_MAX:
            raise ValueError(f"the result has {size} bytes, and the limit is {RESULT_BYTES_MAX}")
    except Exception as error:  # noqa: BLE001
        # A mapping of the program may raise anything.
        log.warning("call %r has succeeded, but its result is not stored: %s", delivery.id, reason_of(error))
        return {}
    return {"result": result}


def _postponement(attempt: int) -> str:
    """Returns a wait that outlasts a deployment within the attempts, however short the group's backoff is."""
    doublings = min(attempt - 1, POSTPONEMENT_SECONDS_MAX.bit_length())
    return f"{min(POSTPONEMENT_SECONDS_FIRST << doublings, POSTPONEMENT_SECONDS_MAX)}s"
