"""Ids, replacements, shared requests and hooks."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from chronon import (
    BatchError,
    DuplicateCallError,
    GiveUpError,
    InvalidRequestError,
    NotFoundError,
    Tasks,
    current_delivery,
)
from servers import WAIT_SECONDS_MAX, problem, wait_for


def test_only_a_true_repeat_returns_normally(tasks):
    invoice = tasks.task(name="invoice")(lambda order, note="": None).options(id="order-7", delay="1h")
    ship = tasks.task(name="ship")(lambda order, note="": None).options(id="order-7")
    call = invoice.enqueue(7, "a")
    assert invoice.enqueue(note="a", order=7).status == "duplicate"
    for caller, order in ((invoice, 8), (ship, 7)):
        with pytest.raises(DuplicateCallError, match="another task or other arguments.*replace"):
            caller.enqueue(order, "a")
    call.cancel()
    with pytest.raises(DuplicateCallError, match="cancelled") as caught:
        invoice.enqueue(7, "a")
    assert caught.value.state == "cancelled"


def test_the_id_of_a_dead_call_is_refused(tasks):
    @tasks.task
    def fail():
        raise GiveUpError

    fail.options(id="a").enqueue()
    with pytest.raises(GiveUpError):
        tasks.drain()
    with pytest.raises(DuplicateCallError, match="dead"):
        fail.options(id="a").enqueue()


def test_a_call_replaces_or_debounces_another(own_tasks):
    seen = []
    note = own_tasks.task(name="note")(lambda text: seen.append(text)).options(id="a", delay="1h")
    note.enqueue("first").cancel()
    note.options(replace=True).enqueue("second")
    asyncio.run(note.options(replace=True).enqueue_async("third"))
    own_tasks.advance("2h")
    with pytest.raises(DuplicateCallError, match="debounce"):
        note.options(replace=True).enqueue("late")
    for text in ("fourth", "fifth"):
        note.options(debounce=True, max_wait="10m").enqueue(text)
    own_tasks.advance("11m")
    assert seen == ["third", "fifth"]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"replace": True}, "need id="),
        ({"max_wait": "1m"}, "max_wait= needs"),
        ({"meta": {"task": "other"}}, "'task' of a call is reserved"),
        ({"meta": {"user": 7}}, "meta takes strings"),
        ({"priority": 9}, "priority=9"),
        ({"timeout": "soon"}, "timeout='soon'"),
        ({"id": "x" * 129}, "128 bytes"),
        ({"transaction": object()}, "needs an outbox"),
    ],
)
def test_a_bad_option_is_named(tasks, options, text):
    with pytest.raises((TypeError, ValueError), match=text):
        tasks.task(name="a")(lambda: None).options(**options).enqueue()


def test_many_calls_have_their_own_options_and_errors(tasks):
    double = tasks.task(name="double")(lambda number: (2 * number, current_delivery().flow))
    calls = double.enqueue_many([{"number": 1}, ({"number": 2}, {"id": "b", "flow": "acme"})])
    with pytest.raises(BatchError) as caught:
        double.enqueue_many([({"number": 3}, {"id": "b", "flow": "acme"}), {"number": 4}])
    assert isinstance(caught.value.results[0], DuplicateCallError)
    assert tasks.drain() == 3
    assert [call.result() for call in calls] == [[2, None], [4, "acme"]]


def test_concurrent_async_calls_share_one_request(topic, proxy, proxied):
    note = Tasks(topic, client=proxied).task(name="note")(lambda number: None)

    async def enqueue_all():
        return await asyncio.gather(*map(note.enqueue_async, range(100)))

    calls = asyncio.run(enqueue_all())
    [request] = proxy.requests
    sent = [(event["id"], event["payload"]["number"]) for event in json.loads(request.body)["events"]]
    assert sent == [(call.id, number) for number, call in enumerate(calls)]


def test_threads_share_a_request_and_a_bad_call_spoils_no_other(topic, proxy, proxied, monkeypatch):
    monkeypatch.setattr("chronon._sync.batcher.PATIENCE_SECONDS", WAIT_SECONDS_MAX)
    note = Tasks(topic, client=proxied).task(name="note")(lambda: None)
    gate = threading.Event()
    proxy.faults.append(lambda request: gate.wait(WAIT_SECONDS_MAX) and proxy.forward(request))
    with ThreadPoolExecutor(5) as pool:
        good = [pool.submit(note.enqueue)]
        wait_for(lambda: proxy.requests)
        good += [pool.submit(note.enqueue) for _ in range(3)]
        bad = pool.submit(note.options(delay="soon").enqueue)
        wait_for(lambda: len(getattr(proxied._batcher(topic)._gathering, "entries", [])) == 4)
        gate.set()
    assert len(json.loads(proxy.requests[1].body)["events"]) == 4
    assert {each.result().status for each in good} == {"accepted"}
    assert isinstance(bad.exception(), InvalidRequestError)


@pytest.mark.parametrize("may_create", [True, False])
def test_a_caller_creates_a_missing_topic_if_it_may(topic, proxy, proxied, may_create):
    note = Tasks(topic, client=proxied).task(name="note")(lambda: None)
    proxy.reply(404, problem(404, "not_found", "never"))
    if may_create:
        assert note.enqueue().status == "accepted"
    else:
        proxy.reply(403, problem(403, "denied", "never"))
        with pytest.raises(NotFoundError):
            note.enqueue()
    assert (proxy.requests[1].method, proxy.requests[1].path) == ("PUT", f"/v1/topics/{topic}")


def test_hooks_change_the_meta_and_wrap_each_run(tasks):
    seen = []
    tasks.on_enqueue(lambda name, meta: meta.update(caller=f"{name}-{meta['user']}"))

    @tasks.around_run
    @contextmanager
    def note(name, delivery):
        seen.append((name, delivery.meta["caller"]))
        try:
            yield
        except OSError as error:
            seen.append(str(error))
            raise

    @tasks.task
    async def fail():
        raise OSError("down")

    fail.options(meta={"user": "ada"}).enqueue()
    with pytest.raises(OSError, match="down"):
        tasks.drain()
    assert seen == [("fail", "fail-ada"), "down"]
