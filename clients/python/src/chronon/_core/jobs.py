"""Follows a long call that a node runs as a job, so that no proxy's timeout ends it.

Only that node knows the job. Polls therefore go to the URL that has taken the call, and are repeated
soon if a load balancer passes one to another node.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Generator
from typing import Any, TypeAlias

from ..errors import AuthenticationError, ChrononError, NotFoundError, UnavailableError
from . import problems
from .answers import about
from .requests import Request
from .values import Fields, path
from .wire import Message

Steps: TypeAlias = Generator[Message | float, Any, Any]

log = logging.getLogger("chronon")

PAUSE_SECONDS_FIRST = 0.005
PAUSE_SECONDS_MAX = 1.0
RETRY_PAUSE_SECONDS = 0.05
PATIENCE_SECONDS_MIN = 10.0
CANCEL_SECONDS_MAX = 2.0


class Job:
    """A job that has started. `attempt` sends a request once, to the URL that has started it."""

    def __init__(
        self, id: str, attempt: Callable[[Request], Steps], retry_for: float, has_token_function: bool
    ) -> None:
        self._id = id
        self._attempt = attempt
        self._patience = max(retry_for, PATIENCE_SECONDS_MIN)
        self._has_token_function = has_token_function

    def result(self) -> Steps:
        """Returns the call's answer, or raises its error. An interruption stops the job."""
        try:
            job = yield from self._await_end()
        except (KeyboardInterrupt, SystemExit, asyncio.CancelledError):
            yield from self._cancel()
            raise
        if job["state"] == "succeeded":
            return job["result"]
        if job["state"] == "failed":
            error = problems.from_problem(job["result"])
        else:
            error = ChrononError(f"job {self._id} was cancelled; what it has done stays done", "cancelled")
            error.maybe_applied = True
        raise error

    def _await_end(self) -> Generator[Message | float, Any, Fields]:
        pause = PAUSE_SECONDS_FIRST
        while True:
            yield pause
            pause = min(pause * 2, PAUSE_SECONDS_MAX)
            try:
                job: Fields = yield from self._ask("GET", self._patience)
            except ChrononError as cause:
                raise self._lost(cause) from cause
            if job["state"] != "running":
                return job

    def _cancel(self) -> Steps:
        try:
            yield from self._ask("DELETE", CANCEL_SECONDS_MAX)
        except ChrononError as error:
            log.warning("job %s may still be running: %s", self._id, error)

    def _ask(self, method: str, patience: float) -> Steps:
        request = Request(method, path("jobs", self._id), timeout_max=patience, is_own=about(id=self._id))
        deadline = time.monotonic() + patience
        while True:
            try:
                return (yield from self._attempt(request))
            except ChrononError as error:
                if not self._may_pass(error) or time.monotonic() >= deadline:
                    raise
            yield RETRY_PAUSE_SECONDS

    def _may_pass(self, error: ChrononError) -> bool:
        if isinstance(error, AuthenticationError):
            return self._has_token_function
        # During an upgrade, some nodes behind a load balancer lack the route.
        return error.retry != "never" or error.code == "no_route"

    def _lost(self, cause: ChrononError) -> ChrononError:
        message = f"the outcome of job {self._id} is unknown: {cause}"
        # A restart has ended the job. NotFoundError would say that the call's subject is missing.
        is_forgotten = isinstance(cause, NotFoundError)
        error = UnavailableError(message, "unavailable") if is_forgotten else type(cause)(message, cause.code)
        error.status = cause.status
        error.maybe_applied = True
        return error
