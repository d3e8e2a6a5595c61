"""A handler that fails in any way uses an attempt, and one that a shutdown ends does not."""

import asyncio
import json
from contextlib import nullcontext

import pytest
from chronon import NewEvent


class Unprintable(Exception):
    def __str__(self):
        raise ValueError("no text")


FAILURES = [
    (SystemExit, True),
    (GeneratorExit, True),
    (BaseException, True),
    (asyncio.CancelledError, False),
    (Unprintable, False),
]
ONCE = {"max_attempts": 1, "until_idle": True}


@pytest.fixture
def state(client, topic):
    """Publishes an event, and returns a function that reads its state in the consumer group."""
    client.publish(topic, id="a")
    return lambda: client.events.get(topic, "a").deliveries[0].state


@pytest.mark.parametrize(("failure", "is_passed_on"), FAILURES)
@pytest.mark.parametrize("mode", ["inline", "threads", "async"])
def test_any_exception_of_a_handler_uses_an_attempt(node, topic, state, mode, failure, is_passed_on):
    def handle(_):
        raise failure

    async def consume():
        async with node.async_client() as client:
            await client.consume(topic, "g", **ONCE).run(handle)

    with pytest.raises(failure) if is_passed_on else nullcontext():
        if mode == "async":
            asyncio.run(consume())
        else:
            node.client.consume(topic, "g", **ONCE).run(handle, concurrency=1 if mode == "inline" else 2)
    assert state() == "dead"


@pytest.mark.parametrize("failure", [failure for failure, _ in FAILURES])
def test_any_exception_of_a_loop_uses_an_attempt(node, client, topic, state, failure):
    async def consume():
        async with node.async_client() as worker, worker.consume(topic, "async", **ONCE) as deliveries:
            await anext(deliveries)
            raise failure

    with pytest.raises(failure), client.consume(topic, "g", **ONCE) as deliveries:
        next(deliveries)
        raise failure
    assert state() == "dead"
    with pytest.raises(failure):
        asyncio.run(consume())
    assert client.groups.get(topic, "async").dead == 1


@pytest.mark.parametrize(
    ("name", "handler", "expected"),
    [
        ("SIGTERM", "lambda *_: sys.exit(3)", "buffered"),
        ("SIGTERM", "forgetful", "buffered"),
        ("SIGINT", "signal.default_int_handler", "buffered"),
        ("SIGALRM", "lambda number, frame: sys.exit(3)", "dead"),
    ],
)
def test_an_exit_releases_only_after_a_signal_to_stop(program, state, name, handler, expected):
    source = f"""
        def forgetful(number, frame):
            del number, frame
            sys.exit(3)
        def handle(_):
            try:
                signal.raise_signal(signal.{name})
            except KeyboardInterrupt:
                sys.exit(3)
        signal.signal(signal.{name}, {handler})
        client.consume(topic, "g", max_attempts=1).run(handle)
    """
    program(source, status=3)
    assert state() == expected


@pytest.mark.parametrize(
    ("form", "job", "status", "expected"),
    [
        ("run", "asyncio.current_task().cancel()", 0, "dead"),
        ("run", "await asyncio.gather(leave())", 3, "dead"),
        ("loop", "await asyncio.gather(leave())", 3, "dead"),
        ("run", "signal.raise_signal(signal.SIGTERM)", 3, "buffered"),
        ("run", "signal.raise_signal(signal.SIGHUP)", 3, "buffered"),
        ("loop", "signal.raise_signal(signal.SIGHUP)", 3, "buffered"),
    ],
)
def test_only_a_cancellation_from_outside_the_job_releases(program, state, form, job, status, expected):
    source = f"""
        async def leave():
            sys.exit(3)
        async def handle(_):
            {job}
            await asyncio.Future()
        async def run(consumer):
            await consumer.run(handle)
        async def loop(consumer):
            async with consumer:
                await handle(await anext(consumer))
        async def main():
            signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, sys.exit, 3)
            await {form}(AsyncChronon().consume(topic, "g", max_attempts=1, until_idle=True))
        asyncio.run(main())
    """
    program(source, status)
    assert state() == expected


def test_an_undecodable_event_uses_an_attempt_and_holds_up_no_other(client, topic, proxy, proxied):
    def damage(request):
        status, headers, content = proxy.forward(request)
        answer = json.loads(content)
        answer["deliveries"][0] |= {"encoding": "base64", "payload_base64": "A"}
        return status, headers, json.dumps(answer).encode()

    client.publish_batch(topic, [NewEvent(), NewEvent()])
    proxy.faults.append(damage)
    seen = []
    proxied.consume(topic, "g", **ONCE).run(seen.append)
    [letter] = client.dead_letters.list(topic, "g")
    assert letter.reason.startswith("cannot decode") and len(seen) == 1
