"""The description of a call, independent of the node and of the kind of I/O."""

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Any, Generic, TypeAlias, TypeVar

from ..errors import ChrononError, PartialListError
from .answers import Check, about, rows
from .decoding import UNPARSED, decode
from .values import Fields

T = TypeVar("T")
S = TypeVar("S")


@dataclass
class Request:
    method: str
    path: str
    body: Fields | bytes | None = None
    query: Fields = field(default_factory=dict)
    repeatable: bool = True
    """False if a second attempt could repeat the effect of the first."""
    done_if_repeated: type[ChrononError] | None = None
    """The error that a retry gets if an earlier attempt has taken effect."""
    wait: float | None = 0
    """The seconds for which a node may hold the request on purpose. None has no limit."""
    timeout_max: float = float("inf")
    retry_for_max: float = float("inf")
    awaits_token: bool = False
    """True to go on asking the token function for a valid token. Other requests ask again only once."""
    is_own: Check = lambda _: True
    """Tells the answer to this request from the answer to another."""
    review: Callable[[Any], None] | None = None
    """Inspects a successful answer. It may change `body` and raise, to have that sent next."""
    is_abandoned: Callable[[], bool] = lambda: False
    is_job: bool = False
    """True to ask the node to run the request as a job, which is then polled."""
    is_aggregate: bool = False
    """True for a read of a list, counters or a tail, which a program could mistake for a whole one."""
    is_partial: bool = False
    """True to ask for a call that leaves out the partitions that are down."""
    was_maybe_applied: bool = False
    """Set before each attempt: True if an earlier one may have taken effect."""


Operation: TypeAlias = Generator[Request, Any, T]
"""Yields requests, and receives each JSON answer, or the error that remains after all retries."""


def drive(operation: Operation[T], send: Callable[[Request], Generator[S, Any, Any]]) -> Generator[S, Any, T]:
    """Answers each request of an operation by the steps of `send`."""
    try:
        request = next(operation)
        while True:
            try:
                answer = yield from send(request)
            except Exception as error:  # noqa: BLE001
                request = operation.throw(error)
            else:
                request = operation.send(answer)
    except StopIteration as finished:
        result: T = finished.value
        return result


@dataclass
class Listing(Generic[T]):
    """The position in a list that comes in pages."""

    model: type[T]
    topic: str
    path: str
    rows: str
    query: Fields = field(default_factory=dict)
    has_more: bool = True
    left_out: set[int] = field(default_factory=set)

    def next_page(self) -> Operation[list[T]]:
        """Reads a page of events."""
        self.query |= UNPARSED
        return [decode(self.model, row) for row in (yield from self.next_rows())]

    def next_rows(self) -> Operation[list[Fields]]:
        body = yield Request(
            "GET",
            self.path,
            query=dict(self.query),
            is_own=rows(self.rows, about(topic=self.topic)),
            is_aggregate=True,
        )
        self.query["page"] = body.get("next_page")
        self.has_more = self.query["page"] is not None
        self.left_out.update(body.get("unavailable_partitions", []))
        return list(body[self.rows])

    def require_whole(self) -> None:
        if self.left_out:
            ids = sorted(self.left_out)
            error = PartialListError(f"the list leaves out partitions that are down: {ids}", "partial")
            error.unavailable_partitions = ids
            raise error
