"""Tests partial answers, through a proxy that pretends that a partition is down."""

import json

import chronon
import pytest
from chronon import Chronon
from servers import problem

DOWN = [1003]


@pytest.fixture
def outage(client, topic, proxy):
    client.publish(topic, id="a", delay="1h")

    def answer(request):
        is_about_one_event = "/events/" in request.path
        if request.headers["chronon-allow-partial"] != "true" and not is_about_one_event:
            return 503, {}, json.dumps(problem(503, "unavailable", "elsewhere")).encode()
        status, headers, content = proxy.forward(request)
        return status, headers, json.dumps(json.loads(content) | {"unavailable_partitions": DOWN}).encode()

    proxy.answer = answer
    return proxy.url


def test_reads_name_the_partitions_that_they_leave_out(outage, topic):
    with Chronon(outage, allow_partial=True, retry_for=0) as client:
        topics = client.topics.list()
        lists = topics, client.groups.list(topic), client.schedules.list(topic)
        assert all(isinstance(rows, chronon.PartialList) for rows in lists)
        for result in *lists, topics[0], client.topics.get(topic), client.events.get(topic, "a"):
            assert result.unavailable_partitions == DOWN
        events = client.events.list(topic)
        assert next(events).id == "a"
        with pytest.raises(chronon.PartialListError) as caught:
            next(events)
        assert caught.value.unavailable_partitions == DOWN


def test_lists_and_counters_are_whole_by_default(client, outage, topic):
    assert client.topics.get(topic).unavailable_partitions == []
    with Chronon(outage, retry_for=0) as cut_off:
        for read in (
            cut_off.topics.list,
            lambda: cut_off.topics.get(topic),
            lambda: cut_off.groups.list(topic),
            lambda: cut_off.groups.get(topic, "g"),
            lambda: cut_off.schedules.list(topic),
            lambda: next(cut_off.events.list(topic)),
        ):
            with pytest.raises(chronon.UnavailableError):
                read()


@pytest.mark.parametrize("allow_partial", [False, True])
def test_calls_about_one_event_work_whatever_the_option(outage, topic, allow_partial):
    with Chronon(outage, allow_partial=allow_partial, retry_for=0) as client:
        assert client.events.get(topic, "a").unavailable_partitions == DOWN
        client.events.move(topic, "a", delay="2h")
        client.events.cancel(topic, "a")


def test_a_replacement_asks_to_be_partial_only_with_its_option(outage, topic, proxy):
    wishes = []
    pretend = proxy.answer

    def answer(request):
        wishes.append(request.headers["chronon-allow-partial"])
        return pretend(request)

    proxy.answer = answer
    with Chronon(outage, allow_partial=True, retry_for=0) as client:
        client.events.replace(topic, "a", delay="1h")
        assert client.events.replace(topic, "a", delay="1h", partial=True).unavailable_partitions == DOWN
    assert wishes == [None, "true"]


def test_a_tail_follows_an_outage_only_with_the_option(outage, topic, proxy):
    with Chronon(outage, retry_for=0) as whole, pytest.raises(chronon.UnavailableError):
        next(whole.tail(topic))
    frames = [("ready", {}), ("outage", {"unavailable_partitions": DOWN}), ("end", {})]
    stream = "".join(f"event: {name}\ndata: {json.dumps(data)}\n\n" for name, data in frames)
    proxy.answer = lambda _: (200, {"content-type": "text/event-stream"}, stream.encode())
    with Chronon(outage, allow_partial=True, retry_for=0) as tolerant, tolerant.tail(topic) as tail:
        assert list(tail) == []
        assert tail.unavailable_partitions == DOWN


def test_a_list_of_schedules_follows_its_pages(client, topic, proxy, proxied):
    for name in "abc":
        client.schedules.set(topic, name, cron="0 0 29 2 *")

    def answer(request):
        request.path = request.path.replace("limit=100", "limit=2")
        return proxy.forward(request)

    proxy.answer = answer
    assert [each.name for each in proxied.schedules.list(topic)] == ["a", "b", "c"]
    assert len(proxy.requests) == 2
