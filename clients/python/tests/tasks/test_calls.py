"""Declaring, calling and dispatching tasks, within the test's process."""

import asyncio
import enum
import functools
import sys
from datetime import UTC, datetime
from decimal import Decimal
from typing import Literal

import pytest
from chronon import AsyncChronon, GiveUpError, InvalidRequestError, Tasks, current_delivery


class Color(enum.StrEnum):
    RED = "red"


def test_sync_and_async_tasks_get_their_arguments_by_name(client, topic):
    tasks = Tasks(topic, client=client)
    seen = []
    loops = set()

    @tasks.task
    def add(left: int, right: int = 2, **rest):
        seen.append((left, right, rest, current_delivery().id))

    async def greet(self: str):
        loops.add(asyncio.get_running_loop())
        seen.append((self, current_delivery().attempt))

    hidden = tasks.task(name="mail.greet")(functools.wraps(greet)(lambda **kwargs: greet(**kwargs)))
    for _ in range(2):
        add.options(id="once").enqueue(1, delay=(2**70, None))
    hidden.enqueue("Ada")
    asyncio.run(hidden.enqueue_async(self="Bo"))
    assert tasks.drain() == 3
    assert sorted(seen, key=str) == [("Ada", 1), ("Bo", 1), (1, 2, {"delay": [2**70, None]}, "once")]
    assert len(loops) == 1
    event = client.events.get(topic, "once")
    assert (event.meta["task"], event.data) == ("add", b'{"left":1,"delay":[1180591620717411303424,null]}')
    assert client.groups.get(topic, "workers").max_attempts == 10


def test_bad_arguments_are_refused_at_the_call(client, topic):
    tasks = Tasks(topic, client=client)

    @tasks.task
    def send(to: "list[str]", data: "Undefined" = None, mode: Literal["a"] | None = None):  # noqa: F821
        return to

    cycle = []
    cycle.append(cycle)
    for value in (datetime.now(UTC), b"", {1}, Decimal(1), Color.RED, {1: 2}, float("nan"), cycle):
        with pytest.raises((TypeError, ValueError), match=r"task 'send': data\['x'\]"):
            send.enqueue([], {"x": value})
    for args, text in [
        ((), "missing a required argument: 'to'"),
        (([], 1, None, 4), "too many"),
        (([7],), r"to must be list\[str\]: .* string at '0'"),
        (([], 1, "b"), "mode must be"),
    ]:
        with pytest.raises(TypeError, match=text):
            send.enqueue(*args)
    with pytest.raises(TypeError, match="'dealy'"):
        send.options(dealy="1s")
    assert send(["directly"]) == ["directly"]
    assert client.topics.get(topic).counters.published_total == 0


def test_bad_declarations_are_refused(client, topic):
    tasks = Tasks(topic, client=client, lease="soon")
    tasks.task(name="taken")(lambda: None)
    for options, function, text in [
        ({"name": "taken"}, lambda: None, "already has"),
        ({}, lambda: None, "cannot name"),
        ({"name": "a"}, lambda *rest: None, "by name"),
        ({"name": "a"}, lambda: (yield), "generator"),
        ({"name": "a", "cron": "@daily"}, lambda user: None, "cron passes none"),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            tasks.task(**options)(function)
    with pytest.raises(TypeError, match="enqueue_async"):
        Tasks(client=AsyncChronon())
    with pytest.raises(InvalidRequestError, match="lease"):
        tasks.drain()


def test_a_call_is_retried_up_to_the_limit_unless_it_gives_up(chronon_node, chronon_client):
    tasks = Tasks(client=chronon_client, max_attempts=2, backoff="1h")

    @tasks.task
    async def charge(is_final: bool):
        raise GiveUpError("no card") if is_final else OSError("timeout")

    charge.enqueue(True)
    with pytest.raises(GiveUpError):
        tasks.drain()
    charge.options(delay="1d").enqueue(False)
    assert tasks.drain() == 0
    for _ in range(2):
        chronon_node.advance("1d")
        with pytest.raises(OSError, match="timeout"):
            tasks.drain()
    letters = {
        letter.reason: letter.attempts for letter in chronon_client.dead_letters.list("tasks", "workers")
    }
    assert letters == {"GiveUpError: no card": 1, "OSError: timeout": 2}


def test_a_call_of_a_newer_version_waits_for_its_worker(chronon_node):
    old = Tasks(client=chronon_node.client, backoff="1ms", max_backoff="1ms")
    new = Tasks(client=chronon_node.client, max_attempts=20)
    old.task(name="changed")(lambda: None)
    attempts = []
    note = lambda user: attempts.append(current_delivery().attempt)
    receipts = [new.task(name=name, max_attempts=1)(note).enqueue(7) for name in ("changed", "added")]
    with pytest.raises(Exception, match="no task 'added'|unexpected keyword"):
        old.drain()
    for receipt in receipts:
        event = chronon_node.client.events.get("tasks", receipt.id)
        assert "failed" not in [attempt.outcome for attempt in event.attempts]
    assert new.advance("1h") == 2
    assert attempts == [1, 1]
    assert chronon_node.client.groups.get("tasks", "workers").max_attempts == 20


def test_a_call_that_no_worker_knows_is_given_up_after_a_day(chronon_node, chronon_client):
    tasks = Tasks(client=chronon_client)
    tasks.task(name="known")(lambda: None)
    chronon_client.publish("tasks", id="a", meta={"task": "gone"})
    for span, dead_count in (("23h", 0), ("1h", 1)):
        chronon_node.advance(span)
        with pytest.raises(Exception, match="no task 'gone'"):
            tasks.drain()
        assert chronon_client.groups.get("tasks", "workers").dead == dead_count
    [letter] = chronon_client.dead_letters.list("tasks", "workers")
    assert "within 24 hours: this worker has no task 'gone'" in letter.reason


def test_any_publisher_can_call_and_other_events_are_dead_letters(client, topic):
    tasks = Tasks(topic, client=client)
    seen = []
    tasks.task(name="note")(lambda user=0: seen.append(user))
    for payload in ('{"user": 7}', "", "[]", b"\xff"):
        client.publish(topic, payload, meta={"task": "note"})
    client.publish(topic, {})
    with pytest.raises(GiveUpError):
        tasks.drain()
    assert sorted(seen) == [0, 7]
    assert client.groups.get(topic, "workers").dead == 3


def test_an_exit_on_the_event_loop_fails_only_its_call(client, topic):
    tasks = Tasks(topic, client=client)

    async def leave():
        sys.exit(3)

    @tasks.task
    async def parent():
        await asyncio.create_task(leave())

    receipt = parent.enqueue()
    with pytest.raises(SystemExit):
        tasks.drain()
    assert client.events.get(topic, receipt.id).attempts[0].reason == "SystemExit: 3"
