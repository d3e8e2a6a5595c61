"""Enqueues calls within a transaction of SQLAlchemy."""

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sql
from sqlalchemy.dialects.mysql import LONGTEXT

from ._core.values import Fields
from ._tasks import outbox

__all__ = ["Outbox"]


class Outbox(outbox.Outbox):
    """The table `chronon_outbox`, for `Tasks(outbox=...)`.

    Args:
        bind: The blocking engine through which workers read the table. A test may set the attribute of
            this name to its open connection.
        metadata: Gets the table, so that `create_all` or Alembic creates it.
    """

    bind: sql.Engine | sql.Connection
    table: sql.Table

    def __init__(self, bind: sql.Engine | sql.Connection, metadata: sql.MetaData) -> None:
        if not isinstance(bind, sql.Engine | sql.Connection):
            raise TypeError("bind must come from create_engine, also if the application uses asyncio")
        self.bind = bind
        self.table = sql.Table(
            outbox.TABLE,
            metadata,
            sql.Column("id", sql.BigInteger().with_variant(sql.Integer, "sqlite"), primary_key=True),
            sql.Column("topic", sql.String(255), nullable=False),
            sql.Column("call_id", sql.String(128), nullable=False),
            sql.Column("event", sql.Text().with_variant(LONGTEXT, "mysql", "mariadb"), nullable=False),
            sql.Column("error", sql.Text),
            # A slow relay would otherwise delete a new row that has the number of an old one.
            sqlite_autoincrement=True,
            # Several topics share the table.
            keep_existing=True,
        )

    def store(self, topic: str, events: list[Fields], transaction: object) -> bool:
        if transaction is None:
            return False
        if inspect.iscoroutine(pending := self._insert(topic, events, transaction)):
            pending.close()
            raise TypeError("transaction= is of asyncio, so the call needs enqueue_async")
        return True

    async def store_async(self, topic: str, events: list[Fields], transaction: object) -> bool:
        if transaction is None:
            return False
        if inspect.iscoroutine(pending := self._insert(topic, events, transaction)):
            await pending
        return True

    def read(self, topic: str, limit: int) -> list[tuple[int, str]]:
        columns = self.table.c
        query = sql.select(columns.id, columns.event).where(columns.topic == topic, columns.error.is_(None))
        with self._begin() as connection:
            return [
                (row.id, row.event) for row in connection.execute(query.order_by(columns.id).limit(limit))
            ]

    def delete(self, numbers: list[int]) -> None:
        with self._begin() as connection:
            connection.execute(self.table.delete().where(self.table.c.id.in_(numbers)))

    @contextmanager
    def deleting(self, number: int) -> Iterator[bool]:
        with self._begin() as connection:
            yield connection.execute(self.table.delete().where(self.table.c.id == number)).rowcount > 0

    def refuse(self, number: int, error: str) -> bool:
        change = self.table.update().where(self.table.c.id == number).values(error=error)
        with self._begin() as connection:
            return connection.execute(change).rowcount > 0

    def reset(self) -> None:
        """The pool of the engine replaces a broken connection."""

    def _insert(self, topic: str, events: list[Fields], transaction: Any) -> object:
        if not hasattr(transaction, "execute"):
            raise TypeError(
                f"transaction= takes a session or a connection, and not a {type(transaction).__name__}"
            )
        rows = [row._asdict() for row in outbox.rows_of(topic, events)]
        return transaction.execute(self.table.insert(), rows) if rows else None

    @contextmanager
    def _begin(self) -> Iterator[sql.Connection]:
        if isinstance(self.bind, sql.Connection):
            with self.bind.begin_nested():
                yield self.bind
        else:
            with self.bind.begin() as connection:
                yield connection
