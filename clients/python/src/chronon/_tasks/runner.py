"""Runs the function of a call within its hooks. A sync one runs in the thread that asks for it."""

import asyncio
import contextvars
import inspect
from collections.abc import Callable
from contextlib import ExitStack

from .._core.cluster import log
from .._core.delivery import label_of
from .._core.exact_json import dumps
from .._core.failures import is_interrupt, reason_of, stack_of
from .._core.forks import current_process, exit_child
from .._core.spans import seconds_of
from .._core.values import Fields
from .._sync.consumer import Delivery
from ..errors import GiveUpError, PostponeError
from . import envelope
from .context import Running, require_predecessor, running
from .declarations import Declarations, Definition
from .event_loop import SharedLoop
from .policy import Ending, Failed, Over, Postponed, Returned, Unknown

RESULT_BYTES_MAX = 64 << 10


class UnknownCallError(Exception):
    """This worker lacks the task, or takes other arguments."""


class Runner:
    def __init__(
        self, declarations: Declarations, on_failure: Callable[[BaseException], object] = lambda _: None
    ) -> None:
        self._declarations = declarations
        self._on_failure = on_failure
        self._loop = SharedLoop()

    def run(self, delivery: Delivery) -> Ending:
        """Returns once the function has ended. Raises only what a signal to the main thread has caused."""
        try:
            return contextvars.copy_context().run(self._run, delivery)
        except PostponeError as postponement:
            return Postponed(seconds_of("delay", postponement.delay))
        except UnknownCallError as error:
            self._on_failure(error)
            return Unknown(str(error))
        except BaseException as error:
            if is_interrupt(error):
                raise
            if isinstance(error, asyncio.CancelledError) and delivery.lease_lost:
                return Over()
            self._on_failure(error)
            log.error("%s has failed in attempt %d", label_of(delivery), delivery.attempt, exc_info=error)
            return Failed(reason_of(error), stack_of(error), is_final=isinstance(error, GiveUpError))

    def close(self) -> None:
        self._loop.close()

    def _run(self, delivery: Delivery) -> Ending:
        name = envelope.read_name(delivery)
        encoded = envelope.read_arguments(delivery)
        task = self._declarations.tasks.get(name)
        if task is None:
            raise UnknownCallError(f"this worker has no task {name!r}")
        running.set(Running(delivery, self._declarations))
        require_predecessor(delivery)
        ending: Ending = Returned({})
        with ExitStack() as hooks:
            for hook in self._declarations.run_hooks:
                hooks.enter_context(hook(name, delivery))
            # The validators of a type may need what the hooks set up.
            value = self._call(task, _decode(task, encoded), delivery)
            if (error := delivery._lease.transaction_error) is not None:
                raise error
            ending = Returned(_result_fields(task, delivery, value))
        return ending

    def _call(self, task: Definition, arguments: Fields, delivery: Delivery) -> object:
        process = current_process()
        try:
            value = task.function(**arguments)
        except BaseException as error:
            if current_process() != process:
                exit_child(error)
            raise
        if current_process() != process:
            exit_child(None)
        # The value tells, because a decorator may hide that a function is async.
        return self._loop.wait_for(value, delivery._lease) if inspect.isawaitable(value) else value


def _decode(task: Definition, arguments: Fields) -> Fields:
    try:
        return task.signature.decode(arguments)
    except TypeError as cause:
        raise UnknownCallError(str(cause)) from None


def _result_fields(task: Definition, delivery: Delivery, value: object) -> Fields:
    """Encodes a result, or leaves it out: the work is done, and must not run again for its result."""
    try:
        result = task.signature.encode_result(value)
        if result is not None and (size := len(dumps(result))) > RESULT_BYTES_MAX:
            raise ValueError(f"the result has {size} bytes, and the limit is {RESULT_BYTES_MAX}")
    except Exception as error:  # noqa: BLE001
        # A mapping or a serializer of the program may raise anything.
        log.warning(
            "%s has succeeded, but its result is not stored: %s", label_of(delivery), reason_of(error)
        )
        return {}
    return {"result": result}
