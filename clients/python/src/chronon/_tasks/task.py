"""A declared task, and the ways to call it."""

import asyncio
import functools
from collections.abc import Callable
from typing import Generic, ParamSpec, Protocol, TypeVar, Unpack, cast

from .._core.job_options import JobOptions
from .._core.values import Fields, Span, Time
from .._sync.client import Chronon
from . import envelope
from .arguments import Parameters
from .call import Call

P = ParamSpec("P")
R = TypeVar("R")


class CallOptions(JobOptions, total=False):
    """The options of one call. They mean the same as in `publish`, and override those of the task."""

    delay: Span
    at: Time
    zone: str
    id: str
    ttl: Span


class Destination(Protocol):
    topic: str
    client: Chronon


class Caller(Generic[P, R]):
    """Enqueues calls of one task, with the same options."""

    def __init__(
        self, destination: Destination, name: str, parameters: Parameters, options: CallOptions
    ) -> None:
        self.name = name
        self._destination = destination
        self._parameters = parameters
        self._options = options

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Stores a call for a worker. Raises `TypeError` or `ValueError` for bad arguments."""
        return self._publish(self._parameters.encode(args, kwargs))

    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Does as `enqueue`, without blocking the event loop."""
        # A thread serves every event loop, while an `AsyncChronon` is bound to one.
        return await asyncio.to_thread(self._publish, self._parameters.encode(args, kwargs))

    def options(self, **options: Unpack[CallOptions]) -> "Caller[P, R]":
        """Returns a caller with these options, as in `send.options(delay="1h").enqueue(...)`."""
        if unknown := options.keys() - CallOptions.__optional_keys__:
            raise TypeError(f"options() got an unexpected keyword argument {min(unknown)!r}")
        return Caller(self._destination, self.name, self._parameters, self._options | options)

    def _publish(self, arguments: Fields) -> Call[R]:
        client = self._destination.client
        meta = envelope.meta_of(self.name)
        return Call(client.publish(self._destination.topic, arguments, meta=meta, **self._options), client)


class Task(Caller[P, R]):
    """A function that workers can run. Calling it directly runs it here, without a node."""

    def __init__(
        self, destination: Destination, name: str, function: Callable[P, R], job: JobOptions
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        super().__init__(destination, name, Parameters(name, function), cast(CallOptions, job))
        self._function = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._function(*args, **kwargs)
