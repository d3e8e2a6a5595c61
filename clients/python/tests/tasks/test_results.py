"""The options of calls, their results, and stopping them."""

import asyncio
import dataclasses
import threading
import time

import pytest
from chronon import CallFailedError, GiveUpError, MissingResultError, Tasks, current_delivery
from chronon._core import leases
from chronon._core.delivery import Lease
from chronon._worker.worker import Worker
from servers import WAIT_SECONDS_MAX, problem, wait_for


def test_a_call_overrides_the_options_of_its_task(client, topic):
    tasks = Tasks(topic, client=client)
    seen = []

    @tasks.task(priority=4, flow="acme", timeout="1m", cron="0 9 1 1 *", overlap="skip")
    def note():
        delivery = current_delivery()
        seen.append((delivery.priority, delivery.flow, delivery.timeout))

    note.enqueue()
    note.options(priority=1).enqueue()
    tasks.drain()
    assert seen == [(1, "acme", "1m"), (4, "acme", "1m")]
    schedule = client.schedules.get(topic, "note")
    assert (schedule.priority, schedule.overlap) == (4, "skip")
    with pytest.raises(TypeError, match="timeout=5"):
        tasks.task(timeout=5)


def test_the_return_value_is_the_result(client, topic):
    tasks = Tasks(topic, client=client)

    @tasks.task
    async def echo(value):
        return value

    values = [None, 2**70, "12", "", "\0\1", {"at": [1.5, "x"]}]
    calls = [echo.enqueue(value) for value in values]
    with pytest.raises(TimeoutError):
        calls[0].result(timeout=0.05)
    tasks.drain()
    assert [call.result() for call in calls] == values
    assert asyncio.run(calls[1].result_async()) == 2**70
    assert dataclasses.asdict(calls[0])["status"] == "accepted"


def test_a_result_that_cannot_be_stored_does_not_repeat_the_call(topic, proxy, proxied):
    tasks = Tasks(topic, client=proxied, backoff="1ms")
    values = ["x" * 70_000, {1}, "\ud800", "refused"]

    @tasks.task
    def produce(index: int):
        if values[index] == "refused":
            proxy.reply(400, problem(400, "invalid", "never", field="result"))
        return values[index]

    calls = [produce.enqueue(index) for index in range(len(values))]
    assert tasks.drain() == len(values)
    for call in calls:
        with pytest.raises(MissingResultError):
            call.result(timeout=0)


def test_a_failed_call_raises_with_the_stack_of_its_worker(client, topic):
    tasks = Tasks(topic, client=client)

    @tasks.task
    def charge():
        raise GiveUpError("no card")

    call = charge.enqueue()
    with pytest.raises(GiveUpError):
        tasks.drain()
    with pytest.raises(CallFailedError, match="no card") as failure:
        call.result()
    assert failure.value.state == "dead"
    assert "in charge" in failure.value.stack


def test_a_cancel_interrupts_an_async_task(client, topic):
    tasks = Tasks(topic, client=client, lease="3s")
    seen = []

    @tasks.task
    async def hang():
        seen.append(await call.cancel_async())
        try:
            await asyncio.sleep(WAIT_SECONDS_MAX)
        except asyncio.CancelledError:
            seen.append(current_delivery().cancelled)
            raise

    call = hang.enqueue()
    assert tasks.drain() == 1
    assert seen == ["running", True]
    with pytest.raises(CallFailedError, match="cancelled"):
        call.result()


def test_a_cancelled_call_is_told_before_the_next_of_its_flow_starts(client, topic, monkeypatch):
    tasks = Tasks(topic, client=client, lease="6s")
    deliveries = []
    lose = Lease.lose

    def lose_late(lease, **arguments):
        time.sleep(0.3)
        lose(lease, **arguments)

    monkeypatch.setattr(Lease, "lose", lose_late)
    monkeypatch.setattr(leases, "RENEWAL_WAIT_SECONDS_MAX", WAIT_SECONDS_MAX)

    @tasks.task(flow="site")
    def deploy() -> bool:
        deliveries.append(current_delivery())
        return deliveries[0].lease_lost if len(deliveries) > 1 else deliveries[0].wait_lost(WAIT_SECONDS_MAX)

    tasks.drain()
    client.groups.set_limits(topic, "workers", flow_concurrency=1)
    first = deploy.enqueue()
    second = deploy.enqueue()
    worker = Worker(client, topic, tasks._declarations)
    thread = threading.Thread(target=worker.run, args=[2], daemon=True)
    thread.start()
    try:
        wait_for(lambda: deliveries)
        first.cancel()
        assert second.result(timeout=WAIT_SECONDS_MAX) is True
    finally:
        worker.stop()
        thread.join(WAIT_SECONDS_MAX)


def test_a_blocking_task_learns_of_its_timeout(client, topic):
    tasks = Tasks(topic, client=client, lease="3s")
    seen = []

    @tasks.task(timeout="1s", max_attempts=1)
    def hang():
        seen.append((current_delivery().wait_lost(WAIT_SECONDS_MAX), current_delivery().cancelled))

    call = hang.enqueue()
    tasks.drain()
    assert seen == [(True, False)]
    with pytest.raises(CallFailedError, match="is dead"):
        call.result()
