"""Runs operations with blocking I/O, and turns them into methods."""

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Concatenate, ParamSpec, TypeVar

from .._core.cluster import Cluster, Outcome
from .._core.forks import PerProcess
from .._core.requests import Listing, Operation
from .._core.signatures import describe
from .._core.wire import Message
from ..errors import ChrononError
from .connections import Connections

P = ParamSpec("P")
T = TypeVar("T")


class Transport:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._pool = PerProcess(lambda: Connections(cluster))

    @property
    def http(self) -> Connections:
        """The connections of this process."""
        return self._pool.get()

    def run(self, operation: Operation[T]) -> T:
        steps = self.cluster.steps(operation)
        resume = partial(steps.send, None)
        while True:
            try:
                step = resume()
            except StopIteration as finished:
                result: T = finished.value
                return result
            try:
                resume = partial(steps.send, self._perform(step))
            except (KeyboardInterrupt, SystemExit) as interruption:
                # The steps stop their job, if they have one, and raise this again.
                resume = partial(steps.throw, interruption)

    def _perform(self, step: Message | float) -> Outcome:
        if not isinstance(step, Message):
            time.sleep(step)
            return None
        try:
            return self.http.send(step)
        except ChrononError as error:
            return error


class Resource:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport


def method(operation: Callable[P, Operation[T]]) -> Callable[Concatenate[Resource, P], T]:
    def call(self: Resource, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._transport.run(operation(*args, **kwargs))

    describe(call, operation)
    return call


def paged(listing: Callable[P, Listing[T]]) -> Callable[Concatenate[Resource, P], Iterator[T]]:
    def call(self: Resource, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        pages = listing(*args, **kwargs)
        while pages.has_more:
            yield from self._transport.run(pages.next_page())
        pages.require_whole()

    describe(call, listing)
    return call
