"""A declared task, and the ways to call it."""

import asyncio
import functools
from collections.abc import Callable
from typing import Generic, ParamSpec, Protocol, TypedDict, TypeVar, Unpack

from .._core.values import Fields, Span, Time
from .._sync.client import Chronon
from ..models import Receipt
from . import envelope
from .arguments import Parameters

P = ParamSpec("P")
R = TypeVar("R")


class CallOptions(TypedDict, total=False):
    """The options of one call. They mean the same as in `publish`."""

    delay: Span
    at: Time
    zone: str
    id: str
    ttl: Span


class Destination(Protocol):
    topic: str
    client: Chronon


class Caller(Generic[P]):
    """Enqueues calls of one task, with the same options."""

    def __init__(
        self, destination: Destination, name: str, parameters: Parameters, options: CallOptions
    ) -> None:
        self.name = name
        self._destination = destination
        self._parameters = parameters
        self._options = options

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Stores a call for a worker. Raises `TypeError` or `ValueError` for bad arguments."""
        return self._publish(self._parameters.encode(args, kwargs))

    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Does as `enqueue`, without blocking the event loop."""
        # A thread serves every event loop, while an `AsyncChronon` is bound to one.
        return await asyncio.to_thread(self._publish, self._parameters.encode(args, kwargs))

    def options(self, **options: Unpack[CallOptions]) -> "Caller[P]":
        """Returns a caller with these options, as in `send.options(delay="1h").enqueue(...)`."""
        if unknown := options.keys() - CallOptions.__optional_keys__:
            raise TypeError(f"options() got an unexpected keyword argument {min(unknown)!r}")
        return Caller(self._destination, self.name, self._parameters, self._options | options)

    def _publish(self, arguments: Fields) -> Receipt:
        topic = self._destination.topic
        return self._destination.client.publish(
            topic, arguments, meta=envelope.meta_of(self.name), **self._options
        )


class Task(Caller[P], Generic[P, R]):
    """A function that workers can run. Calling it directly runs it here, without a node."""

    def __init__(self, destination: Destination, name: str, function: Callable[P, R]) -> None:
        functools.update_wrapper(self, function, updated=())
        super().__init__(destination, name, Parameters(name, function), {})
        self._function = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._function(*args, **kwargs)
