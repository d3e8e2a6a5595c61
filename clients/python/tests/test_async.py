import asyncio
import functools
import inspect
import time

import chronon
import pytest
from chronon import AsyncChronon, NewEvent


def in_event_loop(test):
    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(asyncio.wait_for(test(**fixtures), 120))

    return run


def surface(value):
    members = {name: getattr(value, name) for name in dir(value) if not name.startswith("_")}
    return {
        name.replace("aclose", "close"): inspect.signature(each).parameters
        if callable(each)
        else surface(each)
        for name, each in members.items()
    }


def test_both_clients_have_the_same_methods(node):
    assert surface(node.async_client()) == surface(node.client)
    assert "delay" in surface(node.client)["publish"]


@in_event_loop
async def test_calls_lists_and_errors(proxy, topic):
    async with AsyncChronon(proxy.url) as client:
        proxy.lose_answer()
        await client.publish_batch(topic, [NewEvent(n, delay="9y") for n in range(120)])
        assert sorted([event.payload async for event in client.events.list(topic)]) == list(range(120))
        with pytest.raises(chronon.NotFoundError):
            await client.events.cancel(topic, "none")


@in_event_loop
async def test_handlers_run_concurrently_and_a_failure_is_retried(node, topic):
    async with node.async_client() as client:
        await client.publish_batch(topic, [NewEvent(id=id) for id in "abc"])
        consumer, barrier, done = client.consume(topic, "g", backoff="10ms"), asyncio.Barrier(3), []

        async def handle(delivery):
            if delivery.attempt == 1:
                await barrier.wait()
                raise ValueError("first")
            done.append(delivery.id)
            if len(done) == 3:
                consumer.stop()

        await consumer.run(handle, concurrency=3)
        assert sorted(done) == list("abc")
        attempts = (await client.events.get(topic, "a")).attempts
        assert [attempt.reason for attempt in attempts] == ["ValueError: first", None]


@in_event_loop
async def test_cancellation_releases_the_delivery(node, topic):
    async with node.async_client() as client:
        await client.publish(topic, id="a")
        started = asyncio.Event()

        async def handle(_):
            started.set()
            await asyncio.Future()

        task = asyncio.create_task(client.consume(topic, "g", max_attempts=1).run(handle))
        await started.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        async with client.consume(topic, "g", until_idle=True) as deliveries:
            assert [each.id async for each in deliveries] == ["a"]
        assert (await client.events.get(topic, "a")).state == "processed"


@in_event_loop
async def test_a_loop_renews_its_lease_and_fails_at_an_exception(proxy, topic):
    async with AsyncChronon(proxy.url) as client:
        await client.publish(topic, id="a")
        with pytest.raises(OSError, match="full"):
            async with client.consume(topic, "g", lease="9s") as deliveries:
                async for _ in deliveries:
                    while not any(each.path == "/v1/settlements" for each in proxy.requests):
                        await asyncio.sleep(0.05)
                    raise OSError("full")
        assert (await client.events.get(topic, "a")).attempts[0].reason == "OSError: full"


@in_event_loop
async def test_a_handler_that_blocks_the_event_loop_keeps_its_lease(node, topic):
    async with node.async_client() as client:
        await client.publish(topic, id="a")
        await client.consume(topic, "g", lease="2s", until_idle=True).run(lambda _: time.sleep(3))
        event = await client.events.get(topic, "a")
        assert [attempt.outcome for attempt in event.attempts] == ["succeeded"]


@in_event_loop
async def test_a_tail_survives_a_cancelled_wait(node, topic):
    async with node.async_client() as client, client.tail(topic) as tail:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(tail), 0.05)
        await client.publish(topic, [1])
        assert (await anext(tail)).payload == [1]
