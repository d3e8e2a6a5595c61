"""Calls that wait in a table of the application's database, and their relay to the cluster.

The relay publishes a row, and then deletes it. Each call has its id from the start, so a node drops the
repeat after a crash, or from a second worker. A replacement is not safe to repeat out of order, so its
row stays locked while it is sent.
"""

from abc import ABC, abstractmethod
from contextlib import AbstractContextManager
from itertools import groupby
from typing import NamedTuple

from .._core.cluster import log
from .._core.exact_json import dumps, loads
from .._core.spans import seconds_of
from .._core.values import Fields
from .._operations.batch import publish_each
from .._sync.transport import Transport
from ..errors import ChrononError, DuplicateCallError, InvalidRequestError
from ..models import Receipt
from . import sending

TABLE = "chronon_outbox"
ROWS_PER_READ = 500
# A row must not be too large for a node, which nobody could tell its caller.
EVENT_BYTES_MAX = 4_000_000


class NewRow(NamedTuple):
    topic: str
    call_id: str
    event: str


class Row(NamedTuple):
    number: int
    event: Fields


class Outbox(ABC):
    """The table. A row that has an `error` is kept for a person, and is not read again."""

    @abstractmethod
    def store(self, topic: str, events: list[Fields], transaction: object) -> bool:
        """Inserts the `rows_of` the events in the caller's transaction. Returns False if there is none."""

    @abstractmethod
    async def store_async(self, topic: str, events: list[Fields], transaction: object) -> bool: ...

    @abstractmethod
    def read(self, topic: str, limit: int) -> list[tuple[int, str]]:
        """Returns the numbers and events of the oldest rows."""

    @abstractmethod
    def delete(self, numbers: list[int]) -> None: ...

    @abstractmethod
    def deleting(self, number: int) -> AbstractContextManager[bool]:
        """Deletes a row in a transaction, which an exception rolls back. Yields False if the row is gone."""

    @abstractmethod
    def refuse(self, number: int, error: str) -> bool:
        """Sets the `error` of a row. Returns False if the row is gone."""

    @abstractmethod
    def reset(self) -> None:
        """Drops the relay's connection after an error."""


def rows_of(topic: str, events: list[Fields]) -> list[NewRow]:
    rows = []
    for event in events:
        for field, name in (("in", "delay"), ("ttl", "ttl"), ("max_wait", "max_wait")):
            if field in event:
                seconds_of(name, event[field])
        text = dumps(event)
        if len(text) > EVENT_BYTES_MAX:
            raise ValueError(f"the call has {len(text)} bytes, and an outbox takes {EVENT_BYTES_MAX}")
        rows.append(NewRow(topic, str(event["id"]), text.decode()))
    return rows


def stored_receipt(topic: str, event: Fields) -> Receipt:
    return Receipt(topic, str(event["id"]), "accepted", None, None, None, replaced=0, cancelled=False)


def relay(outbox: Outbox, transport: Transport, topic: str) -> None:
    """Empties the outbox. After an error, the rows that are not confirmed stay."""
    while True:
        rows = [Row(number, loads(event)) for number, event in outbox.read(topic, ROWS_PER_READ)]
        for goes_alone, run in groupby(rows, _goes_alone):
            if not goes_alone:
                _relay_plain(outbox, transport, topic, list(run))
                continue
            for row in run:
                if sending.is_replacement(row.event):
                    _relay_replacement(outbox, transport, topic, row)
                else:
                    _relay_plain(outbox, transport, topic, [row])
        if len(rows) < ROWS_PER_READ:
            return


def _goes_alone(row: Row) -> bool:
    return sending.is_replacement(row.event) or sending.is_final_step(row.event)


def _relay_plain(outbox: Outbox, transport: Transport, topic: str, rows: list[Row]) -> None:
    entries = [sending.entry_of(row.event) for row in rows]
    transport.run(publish_each(topic, entries))
    results = [(row, sending.judge(entry)) for row, entry in zip(rows, entries, strict=True)]
    outbox.delete([row.number for row, result in results if isinstance(result, Receipt)])
    for row, result in results:
        if isinstance(result, ChrononError):
            _refuse(outbox, row, result)


def _relay_replacement(outbox: Outbox, transport: Transport, topic: str, row: Row) -> None:
    try:
        with outbox.deleting(row.number) as is_present:
            if is_present:
                sending.receipt_of(transport.run(sending.replace(topic, row.event)))
    except ChrononError as error:
        _refuse(outbox, row, error)


def _refuse(outbox: Outbox, row: Row, error: ChrononError) -> None:
    """Sets a row aside if the call itself is at fault. Any other error may pass, so it ends this relay."""
    if not isinstance(error, InvalidRequestError | DuplicateCallError):
        raise error
    if outbox.refuse(row.number, str(error).replace("\0", "")):
        task = row.event["meta"]["task"]
        log.error("call %r of task %r will not run, and stays in %s: %s", row.event["id"], task, TABLE, error)
