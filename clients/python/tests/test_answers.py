"""An answer is the caller's own, and its numbers are exact."""

import json
import random
from decimal import Decimal

import chronon
import pytest
from chronon import NewEvent
from chronon._core.exact_json import dumps, loads

CALLS = {
    "publish": lambda client, topic, id: client.publish(topic, id=id),
    "batch": lambda client, topic, id: client.publish_batch(topic, [NewEvent(id=id)]),
    "transact": lambda client, topic, id: client.transact(events=[(topic, NewEvent(id=f"{id}2"))]),
    "webhook": lambda client, topic, id: client.webhook(client._transport.cluster.urls[0], id=id, delay="9y"),
    "get": lambda client, topic, id: client.events.get(topic, id),
    "move": lambda client, topic, id: client.events.move(topic, id, delay="8y"),
    "replace": lambda client, topic, id: client.events.replace(topic, id, delay="8y"),
    "cancel": lambda client, topic, id: client.events.cancel(topic, id),
    "schedule": lambda client, topic, id: client.schedules.set(topic, id, every="99d"),
    "list": lambda client, topic, id: list(client.events.list(topic if id == "a" else id)),
    "topic": lambda client, topic, id: client.topics.create(topic + id),
    "claim": lambda client, topic, id: client.consume(topic, id, until_idle=True).run(print),
}


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_the_answer_to_another_request_is_refused(client, topic, proxy, proxied, call):
    def record(request):
        answers.append(proxy.forward(request))
        return answers[0]

    answers = []
    client.publish_batch(topic, [NewEvent(id="a", delay="9y"), NewEvent()])
    proxy.faults.append(record)
    call(proxied, topic, "a")
    proxy.faults.append(lambda _: answers[0])
    with pytest.raises(chronon.ChrononError, match="belongs to another request"):
        call(proxied, topic, "b")


def test_a_tail_refuses_the_events_of_another_topic(proxy, proxied):
    stream = b'id: 1\ndata: {"topic": "other"}\n\n'
    proxy.faults.append(lambda _: (200, {"content-type": "text/event-stream"}, stream))
    with pytest.raises(chronon.ChrononError, match="belongs to another request"):
        next(proxied.tail("t"))


def test_numbers_read_back_exactly(client, topic):
    decimals = ["0.1234567890123456789", "9007199254740993.0", "1e400", "1e-400", "7" * 5000]
    payload = [2**64 + 1, 0.1, 1e300, *map(Decimal, decimals)]
    client.publish(topic, payload, id="a")
    assert repr(client.events.get(topic, "a").payload) == repr(payload)
    with pytest.raises(ValueError, match="NaN"):
        client.publish(topic, Decimal("NaN"))


def test_random_numbers_keep_their_value_and_floats_their_type():
    rng = random.Random(1)
    for _ in range(2000):
        number = Decimal(f"{rng.randrange(10**17, 10**30)}1e{rng.randrange(-400, 400)}")
        double = rng.uniform(-1, 1) * 10.0 ** rng.randrange(-300, 300)
        value = {"".join(rng.choices('"\\1e.', k=6)): [number, str(number), double]}
        assert loads(dumps(value)) == value
        assert repr(loads(f"{double:.16e}")) == json.dumps(double)
