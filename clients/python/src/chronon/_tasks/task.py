"""A declared task, and the ways to call it."""

import asyncio
import functools
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Generic, ParamSpec, Protocol, TypeVar, Unpack, cast

from .._core.job_options import JobOptions
from .._core.requests import Operation
from .._core.values import Fields, Span
from .._operations.schedules import set_schedule
from .._operations.topics import creating
from .._sync.client import Chronon
from ..models import Overlap, Receipt, Schedule
from . import envelope, sending
from .call import Call
from .declarations import Declarations, Definition
from .envelope import CallOptions
from .outbox import Outbox, stored_receipt

P = ParamSpec("P")
R = TypeVar("R")

Arguments = Mapping[str, object]
R_co = TypeVar("R_co", covariant=True)
_SCHEDULE_OPTIONS = ("meta", "ttl", "zone")
_STEP_OPTIONS = ("meta", "ttl")


class Destination(Protocol):
    topic: str
    client: Chronon
    _declarations: Declarations


@dataclass(frozen=True, repr=False, eq=False)
class Prepared(Generic[R_co]):
    """A call that is not sent yet, for `Tasks.fan_out` or `Tasks.chain`."""

    _caller: "Caller[..., R_co]"
    _event: Fields


class Caller(Generic[P, R]):
    """Enqueues calls of one task, with the same options."""

    name: str

    def __init__(self, destination: Destination, definition: Definition, options: CallOptions) -> None:
        self.name = definition.name
        self._destination = destination
        self._definition = definition
        self._options = options

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Stores a call for a worker.

        Raises `TypeError` or `ValueError` for bad arguments, and `DuplicateCallError` if the call would not
        run because of its id.
        """
        return self._send(self._event(args, kwargs))

    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Does as `enqueue`, without blocking the event loop."""
        return await self._send_async(self._event(args, kwargs))

    def enqueue_many(self, calls: Iterable[Arguments | tuple[Arguments, CallOptions]]) -> list[Call[R]]:
        """Stores many calls in few requests. Each is its arguments by name, or a pair of those and options.

        A bad argument stores nothing. If only some calls are stored, `BatchError.results` tells which.
        """
        events = [self._event_of_item(item) for item in calls]
        topic = self._destination.topic
        outbox = self._outbox()
        if outbox and outbox.store(topic, events, self._options.get("transaction")):
            return [self._call(stored_receipt(topic, event)) for event in events]
        receipts = write(self._destination, sending.send_many(topic, events))
        return [self._call(receipt) for receipt in receipts]

    def prepare(self, /, *args: P.args, **kwargs: P.kwargs) -> Prepared[R]:
        """Returns a call for a fan-out or a chain, which give it its id and its time."""
        self._refuse_options("a step", _STEP_OPTIONS)
        return Prepared(self, self._event(args, kwargs))

    def schedule(
        self,
        name: str,
        arguments: Arguments | None = None,
        *,
        cron: str | None = None,
        every: Span | None = None,
        zone: str | None = None,
        overlap: Overlap | None = None,
    ) -> Schedule:
        """Sets a schedule that calls the task with these arguments, until `client.schedules.delete`."""
        self._refuse_options("a schedule", _SCHEDULE_OPTIONS)
        namesake = self._destination._declarations.tasks.get(name)
        if namesake is not None and namesake.cron is not None:
            raise ValueError(f"{name=} is the schedule of a task with cron=; choose another name")
        operation = set_schedule(
            self._destination.topic,
            name,
            self._definition.signature.encode((), arguments or {}),
            cron=cron,
            every=every,
            zone=zone or self._options.get("zone"),
            overlap=overlap,
            meta=envelope.meta_of(self.name, self._options.get("meta") or {}),
            ttl=self._options.get("ttl"),
            **envelope.job_of(self._options),
        )
        return write(self._destination, operation)

    def options(self, **options: Unpack[CallOptions]) -> "Caller[P, R]":
        """Returns a caller with these options, as in `send.options(delay="1h").enqueue(...)`."""
        envelope.check_options(options)
        return Caller(self._destination, self._definition, self._options | options)

    def _refuse_options(self, subject: str, allowed: tuple[str, ...]) -> None:
        if unfit := self._options.keys() - JobOptions.__optional_keys__ - set(allowed):
            raise TypeError(f"{subject} does not take the option {min(unfit)!r}")

    def _event(self, args: tuple[object, ...], kwargs: Arguments) -> Fields:
        arguments = self._definition.signature.encode(args, kwargs)
        meta = dict(self._options.get("meta") or {})
        for hook in self._destination._declarations.enqueue_hooks:
            hook(self.name, meta)
        return envelope.build_event(self.name, arguments, self._options, meta)

    def _event_of_item(self, item: Arguments | tuple[Arguments, CallOptions]) -> Fields:
        match item:
            case Mapping():
                return self._event((), item)
            case (Mapping() as arguments, Mapping() as options) if "transaction" not in options:
                return self.options(**item[1])._event((), arguments)
        raise TypeError(
            'enqueue_many takes dicts of arguments, or pairs such as ({"user": 7}, {"id": "a"}); '
            "give transaction= to options()"
        )

    def _send(self, event: Fields) -> Call[R]:
        client = self._destination.client
        topic = self._destination.topic
        outbox = self._outbox()
        if outbox and outbox.store(topic, [event], self._options.get("transaction")):
            return self._call(stored_receipt(topic, event))
        if sending.is_replacement(event):
            entry = write(self._destination, sending.replace(topic, event))
        else:
            entry = sending.entry_of(event)
            client._batcher(topic).publish([entry])
        return self._call(sending.receipt_of(entry))

    async def _send_async(self, event: Fields) -> Call[R]:
        client = self._destination.client
        topic = self._destination.topic
        outbox = self._outbox()
        if outbox and await outbox.store_async(topic, [event], self._options.get("transaction")):
            return self._call(stored_receipt(topic, event))
        if sending.is_replacement(event):
            entry = await asyncio.to_thread(write, self._destination, sending.replace(topic, event))
        else:
            entry = sending.entry_of(event)
            await client._batcher(topic).publish_async(entry)
        return self._call(sending.receipt_of(entry))

    def _outbox(self) -> Outbox | None:
        return outbox_for(self._destination, self._options.get("transaction"))

    def _call(self, receipt: Receipt) -> Call[R]:
        call: Call[R] = Call(receipt, self._destination.client)
        call._convert = self._definition.signature.decode_result
        return call


class Task(Caller[P, R]):
    """A function that workers can run. Calling it directly runs it here, without a node."""

    def __init__(self, destination: Destination, definition: Definition, function: Callable[P, R]) -> None:
        functools.update_wrapper(self, function, updated=())
        super().__init__(destination, definition, cast(CallOptions, definition.job))
        self._function = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._function(*args, **kwargs)


def write(destination: Destination, operation: Operation[R]) -> R:
    """A caller may come before the first worker, which would create the topic."""
    return destination.client._transport.run(creating(destination.topic, operation))


def outbox_for(destination: Destination, transaction: object) -> Outbox | None:
    outbox = destination._declarations.outbox
    if outbox is None and transaction is not None:
        raise ValueError("transaction= needs an outbox; give one to Tasks(outbox=...)")
    return outbox
