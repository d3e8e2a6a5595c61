"""Fan-outs and chains."""

import asyncio
from decimal import Decimal

import pytest
from chronon import CallFailedError, GiveUpError, MissingResultError, Tasks, parts, previous, previous_async


def test_the_final_step_runs_once_after_all_parts_and_reads_them(own_tasks):
    seen = []

    @own_tasks.task(backoff="1h", max_attempts=2)
    def price(text: str) -> Decimal:
        if text == "fails":
            raise OSError("no price")
        return None if text == "lost" else Decimal(text)

    @own_tasks.task
    def total() -> Decimal:
        seen.append([(part.state, type(part.error)) for part in parts()])
        return sum(part.result for part in parts() if part.error is None)

    def start():
        prepared = [price.prepare(text) for text in ("0.1", "fails", "lost", "0.2")]
        return own_tasks.fan_out(prepared, then=total.prepare(), id="night")

    call = start()
    with pytest.raises(OSError):
        own_tasks.drain()
    assert seen == []
    with pytest.raises(OSError):
        own_tasks.advance("2h")
    assert call.result() == Decimal("0.3")
    assert start().status == "duplicate"
    assert own_tasks.drain() == 0
    done = ("processed", type(None))
    assert seen == [[done, ("dead", CallFailedError), ("processed", MissingResultError), done]]


def test_a_chain_passes_results_on_and_stops_at_a_failure(tasks):
    @tasks.task
    def first() -> Decimal:
        return Decimal("1.5")

    @tasks.task
    async def double() -> Decimal:
        return 2 * (await previous_async()).result

    @tasks.task
    def refuse():
        raise GiveUpError(str(previous().result))

    call = asyncio.run(tasks.chain_async([first.prepare(), double.prepare(), double.prepare()]))
    assert tasks.drain() == 3
    assert call.result() == Decimal(6)
    call = tasks.chain([first.prepare(), refuse.prepare(), first.prepare()], id="c")
    with pytest.raises(GiveUpError, match="1.5"):
        tasks.drain()
    with pytest.raises(CallFailedError, match="the step before it, 'c:1', is dead"):
        call.result()


def test_a_cancel_ends_all_steps(tasks):
    step = tasks.task(name="step")(lambda: None)
    tasks.fan_out([step.prepare()] * 3, then=step.prepare()).cancel()
    tasks.chain([step.prepare()] * 3).cancel()
    assert tasks.drain() == 0
    tasks.fan_out([], then=step.prepare())
    assert tasks.drain() == 1


def test_bad_steps_are_refused(tasks, client, topic):
    step = tasks.task(name="step")(lambda: None)
    foreign = Tasks("other", client=client).task(name="step")(lambda: None)
    for start, text in [
        (lambda: step.options(delay="1h").prepare(), "option 'delay'"),
        (lambda: tasks.chain([]), "1 to 1000 steps"),
        (lambda: tasks.chain([step]), "prepare"),
        (lambda: tasks.chain([foreign.prepare()]), "not of topic"),
        (lambda: tasks.chain([step.prepare()], id="x" * 121), "120 bytes"),
        (lambda: tasks.fan_out([step.prepare()] * 10_001, then=step.prepare()), "limit is 10000"),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            start()
    assert client.topics.get(topic).counters.published_total == 0
