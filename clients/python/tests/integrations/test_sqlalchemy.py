import asyncio
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sql
from chronon import Chronon, Tasks, UnavailableError, parts
from chronon.sqlalchemy import Outbox
from servers import refusing_url
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session


@pytest.fixture
def outbox(postgres, topic):
    postgres.query(f'create database "{topic}"')
    engine = sql.create_engine(f"postgresql+psycopg://test@127.0.0.1:{postgres.port}/{topic}")
    metadata = sql.MetaData()
    outbox = Outbox(engine, metadata)
    metadata.create_all(engine)
    yield outbox
    engine.dispose()


@pytest.fixture
def tasks(topic, client, outbox):
    return Tasks(topic, client=client, outbox=outbox)


@pytest.fixture
def echo(tasks):
    @tasks.task
    def echo(order: UUID) -> UUID:
        return order

    return echo


def test_only_a_commit_enqueues_even_while_the_cluster_is_down(tasks, client, outbox, echo):
    order = uuid4()
    with refusing_url() as url, Chronon(url, retry_for=0) as tasks.client, Session(outbox.bind) as session:
        echo.options(transaction=session).enqueue(uuid4())
        session.rollback()
        id = echo.options(transaction=session).enqueue(order).id
        session.commit()
        with pytest.raises(UnavailableError):
            tasks.drain()
    tasks.client = client
    assert tasks.drain() == 1
    assert client.events.outcome(tasks.topic, id).results[0].result == str(order)


def test_a_relay_that_dies_after_its_publish_doubles_no_call(tasks, outbox, echo, monkeypatch):
    with outbox.bind.begin() as connection:
        echo.options(transaction=connection).enqueue_many([{"order": uuid4()} for _ in range(3)])
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
        patch.setattr(outbox, "delete", lambda _: 1 / 0)
        tasks.drain()
    assert tasks.drain() == 3
    assert outbox.read(tasks.topic, 9) == []


def test_an_async_session_enqueues_a_fan_out(tasks, outbox, echo):
    orders = [uuid4(), uuid4()]
    gather = tasks.task(name="gather")(lambda: [part.result.hex for part in parts()])

    async def enqueue():
        engine = create_async_engine(outbox.bind.url, poolclass=sql.NullPool)
        async with AsyncSession(engine) as session, session.begin():
            with pytest.raises(TypeError, match="needs enqueue_async"):
                echo.options(transaction=session).enqueue(uuid4())
            await echo.options(transaction=session).enqueue_async(uuid4())
            return await tasks.fan_out_async(
                map(echo.prepare, orders), then=gather.prepare(), transaction=session
            )

    call = asyncio.run(enqueue())
    with pytest.raises(TimeoutError, match="outbox"):
        call.result(timeout=0)
    assert tasks.drain() == 4
    assert call.result() == [order.hex for order in orders]


def test_drain_reads_the_open_transaction_of_a_test(tasks, outbox, echo):
    with outbox.bind.connect() as outbox.bind:
        caller = echo.options(transaction=outbox.bind)
        with pytest.raises(ValueError, match="delay='soon'"):
            caller.options(delay="soon").enqueue(uuid4())
        caller.options(id="a", debounce=True).enqueue(uuid4())
        assert tasks.drain() == 1
