from datetime import UTC, date, datetime, timedelta, timezone

import chronon
import pytest
from chronon import NewEvent


@pytest.mark.parametrize(
    "payload", ["", "größe\u2028", "12", b"text", b"\xff\x00", {"a": [1, None]}, 2**70, None, False]
)
def test_a_payload_reads_back_as_it_was_published(client, topic, payload):
    event = client.events.get(topic, client.publish(topic, payload, delay="1h").id)
    assert event.payload == payload and type(event.payload) is type(payload)


def test_broken_json_reads_back_as_text(client, topic):
    client.publish(topic, "{no", id="a", meta={"Content-Type": "application/json"})
    event = client.events.get(topic, "a")
    assert (event.payload, event.data) == ("{no", b"{no")


@pytest.mark.parametrize("id", [".", "..", "=.", "a/b?c#d", "100% ü+"])
def test_any_id_can_be_read_and_cancelled(client, topic, id):
    client.publish(topic, id=id, delay="1h")
    client.events.cancel(topic, id)
    event = client.events.get(topic, id)
    assert (event.id, event.state) == (id, "cancelled")


def test_native_and_written_times_give_the_due_time(client, topic):
    at = datetime(2099, 1, 5, 9, tzinfo=timezone(timedelta(hours=1)))
    assert client.publish(topic, at=at).due == at
    assert client.publish(topic, at="2099-01-05 09:00", zone="Europe/Berlin").due == at
    assert client.publish(topic, at=at, zone="Europe/Berlin").due == at
    client.publish(topic, id="a", delay=timedelta(days=400))
    event = client.events.get(topic, "a")
    assert abs(event.due - event.accepted - timedelta(days=400)) < timedelta(minutes=1)


@pytest.mark.parametrize(
    ("arguments", "kind", "message"),
    [
        ({"at": datetime(2099, 1, 5)}, ValueError, "naive"),
        ({"at": date(2099, 1, 5)}, TypeError, "not a time"),
        ({"at": 1_800_000_000}, TypeError, "not a time"),
        ({"at": "2099-01-05 09:00"}, ValueError, "no time zone"),
        ({"delay": 30}, TypeError, "not a span"),
        ({"delay": timedelta(seconds=-1)}, ValueError, "negative"),
        ({"delay": "1s", "at": datetime.now(UTC)}, ValueError, "not both"),
        ({"payload": float("nan")}, ValueError, "JSON"),
        ({"payload": {"when": datetime.now(UTC)}}, TypeError, "datetime is not JSON"),
    ],
)
def test_an_ambiguous_value_is_refused_before_it_is_sent(proxy, proxied, arguments, kind, message):
    with pytest.raises(kind, match=message):
        proxied.publish("t", **arguments)
    assert proxy.requests == []


def test_an_event_is_moved_replaced_and_cancelled(client, topic):
    assert client.publish(topic, "old", id="a", delay="1h").status == "accepted"
    assert client.publish(topic, "other", id="a").status == "duplicate"
    at = datetime(2099, 1, 5, tzinfo=UTC)
    assert client.events.move(topic, "a", at=at) == at
    assert client.events.replace(topic, "a", "new", delay="2h").replaced == 1
    assert [event.payload for event in client.events.list(topic)] == ["new"]
    client.events.cancel(topic, "a")
    with pytest.raises(chronon.NotScheduledError):
        client.events.cancel(topic, "a")


def test_errors_have_a_class_a_code_and_a_field(client, topic):
    with pytest.raises(chronon.NotFoundError):
        client.events.get(topic, "none")
    with pytest.raises(chronon.InvalidRequestError) as caught:
        client.publish(topic, ttl="soon")
    error = caught.value
    assert (error.code, error.status, error.field, error.maybe_applied) == ("invalid", 400, "ttl", False)


def test_a_batch_may_exceed_the_limit_of_one_request(chronon_client):
    receipts = chronon_client.publish_batch("t", (NewEvent(id=str(n), delay="1h") for n in range(10_001)))
    assert [receipt.id for receipt in receipts] == [str(n) for n in range(10_001)]
    assert chronon_client.topics.get("t").counters.scheduled == 10_001


def test_a_list_follows_its_pages(client, topic):
    receipts = client.publish_batch(topic, [NewEvent(n, delay="9y") for n in range(250)])
    assert sorted(event.id for event in client.events.list(topic)) == sorted(each.id for each in receipts)


def test_a_refused_event_of_a_batch_raises_and_the_others_are_stored(client, topic):
    with pytest.raises(chronon.BatchError) as caught:
        client.publish_batch(topic, [NewEvent(id="good"), NewEvent(id="bad", key="k" * 9999)])
    good, bad = caught.value.results
    assert good.status == "accepted"
    assert isinstance(bad, chronon.InvalidRequestError) and bad.event_id == "bad"
    assert client.topics.get(topic).counters.published_total == 1


def test_a_tail_starts_at_the_block_and_resumes_after_its_cursor(client, topic):
    client.publish(topic, "before")
    with client.tail(topic) as tail:
        client.publish(topic, "one\u2028line\x85")
        assert next(tail).payload == "one\u2028line\x85"
    client.publish(topic, {"n": 2})
    with client.tail(topic, after=tail.cursor) as resumed:
        assert next(resumed).payload == {"n": 2}
    with pytest.raises(chronon.InvalidRequestError):
        next(client.tail(topic, after="nonsense"))
