import asyncio
import signal

import pytest
from chronon import AsyncChronon, Chronon, NotFoundError
from servers import cluster, events_primary, wait_for

EVENTS_PER_PHASE = 40


def test_nothing_is_lost_while_the_primary_is_killed(tmp_path):
    with cluster(tmp_path) as nodes:
        with Chronon([node.url for node in nodes.values()], retry_for=120) as client:
            with pytest.raises(NotFoundError):
                client.publish("orders")
            client.topics.create("orders")
        primary = nodes.pop(wait_for(lambda: events_primary(nodes["1"].url)))
        # Every client begins on the node that dies.
        urls = [primary.url, *(node.url for node in nodes.values())]
        with Chronon(urls, retry_for=120) as blocking:
            asyncio.run(publish_and_consume(blocking, urls, primary.process))
        assert primary.process.wait() == -signal.SIGKILL


async def publish_and_consume(blocking, urls, primary):
    """Both clients publish, consume and tail throughout."""
    acknowledged, consumed, tailed = set(), {"sync": set(), "async": set()}, []
    is_done = False

    def publish_blocking():
        while not is_done:
            acknowledged.add(blocking.publish("orders", delay="200ms").id)

    async def publish():
        while not is_done:
            acknowledged.add((await client.publish("orders", delay="200ms")).id)

    async def follow():
        async with client.tail("orders", start="earliest") as tail:
            async for event in tail:
                tailed.append(event.id)

    def handle_blocking(delivery):
        consumed["sync"].add(delivery.id)

    async def handle(delivery):
        consumed["async"].add(delivery.id)

    async def until(condition):
        while not condition():
            await asyncio.sleep(0.01)

    async with (
        AsyncChronon(urls, retry_for=120) as client,
        asyncio.timeout(240),
        asyncio.TaskGroup() as tasks,
    ):
        consumers = (
            blocking.consume("orders", "sync", lease="2s"),
            client.consume("orders", "async", lease="2s"),
        )
        try:
            tasks.create_task(asyncio.to_thread(consumers[0].run, handle_blocking, concurrency=4))
            tasks.create_task(consumers[1].run(handle, concurrency=4))
            tail = tasks.create_task(follow())
            publishers = [
                tasks.create_task(asyncio.to_thread(publish_blocking)),
                tasks.create_task(publish()),
            ]

            await until(lambda: len(acknowledged) >= EVENTS_PER_PHASE and all(consumed.values()) and tailed)
            primary.kill()
            before = len(acknowledged)
            await until(lambda: len(acknowledged) >= before + EVENTS_PER_PHASE)
            is_done = True
            await asyncio.gather(*publishers)
            await until(lambda: all(acknowledged <= set(ids) for ids in (*consumed.values(), tailed)))
            tail.cancel()
        finally:
            is_done = True
            for consumer in consumers:
                consumer.stop()

    assert consumed == {"sync": acknowledged, "async": acknowledged}
    assert sorted(tailed) == sorted(acknowledged)
    assert blocking.topics.get("orders").counters.published_total == len(acknowledged)
