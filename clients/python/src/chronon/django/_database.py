"""Looks after Django's connections, and keeps the outbox in one of its databases."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from asgiref.sync import sync_to_async
from django.apps import apps
from django.db import connections
from django.db.models import QuerySet
from django.db.transaction import atomic

from .._core.values import Fields
from .._tasks import outbox


@contextmanager
def fresh_connections(*_: object) -> Iterator[None]:
    """Treats a call as Django treats a request. A connection that has broken meanwhile costs no attempt."""
    _close_old(is_probing=True)
    try:
        yield
    finally:
        _close_old(is_probing=False)


def _close_old(*, is_probing: bool) -> None:
    for connection in connections.all(initialized_only=True):
        # An open transaction is that of a test.
        if connection.in_atomic_block:
            continue
        connection.close_if_unusable_or_obsolete()
        if is_probing and connection.connection is not None and not connection.is_usable():
            connection.close()


class Outbox(outbox.Outbox):
    def __init__(self, database: str) -> None:
        self._database = database

    def store(self, topic: str, events: list[Fields], transaction: object) -> bool:
        if transaction is not None:
            raise TypeError("Django needs no transaction=; enqueue within transaction.atomic()")
        connection = connections[self._database]
        if not connection.in_atomic_block and (connection.connection is None or connection.get_autocommit()):
            return False
        rows = self._rows()
        new_rows = [rows.model(**row._asdict()) for row in outbox.rows_of(topic, events)]
        rows.bulk_create(new_rows, batch_size=outbox.ROWS_PER_READ)
        return True

    async def store_async(self, topic: str, events: list[Fields], transaction: object) -> bool:
        return await sync_to_async(self.store)(topic, events, transaction)

    def read(self, topic: str, limit: int) -> list[tuple[int, str]]:
        return list(
            self._rows().filter(topic=topic, error=None).order_by("id").values_list("id", "event")[:limit]
        )

    def find(self, topic: str, call_id: str) -> tuple[str, str | None] | None:
        """Returns the event and the error of a call that is still in the table."""
        return self._rows().filter(topic=topic, call_id=call_id).values_list("event", "error").last()

    def delete(self, numbers: list[int]) -> None:
        self._rows().filter(id__in=numbers).delete()

    @contextmanager
    def deleting(self, number: int) -> Iterator[bool]:
        with atomic(self._database):
            count, _ = self._rows().filter(id=number).delete()
            yield count > 0

    def refuse(self, number: int, error: str) -> bool:
        return self._rows().filter(id=number).update(error=error) > 0

    def reset(self) -> None:
        connections[self._database].close()

    def _rows(self) -> "QuerySet[Any]":
        # Tasks are declared while Django is still loading its models.
        return QuerySet(apps.get_model("chronon", "OutboxCall"), using=self._database)
