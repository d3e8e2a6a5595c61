import asyncio

import chronon
import pytest
from chronon import NewEvent


def test_a_handler_acknowledges_only_by_its_transaction(client, topic, proxy, proxied):
    client.publish_batch(topic, [NewEvent(n) for n in range(6)])

    def double(delivery):
        proxied.transact(acks=[delivery], events=[(f"{topic}.out", NewEvent(delivery.payload * 2))])

    proxied.consume(topic, "g", lease="1h", until_idle=True).run(double, concurrency=3)
    assert {request.path.split("/")[-1] for request in proxy.requests} == {"claim", "transactions"}
    assert client.groups.get(topic, "g").lag == 0
    with client.consume(f"{topic}.out", "g", until_idle=True) as outputs:
        assert sorted(output.payload for output in outputs) == [0, 2, 4, 6, 8, 10]


def test_an_async_loop_transacts(client, node, topic, caplog):
    client.publish(topic, id="a")

    async def run():
        async with node.async_client() as own, own.consume(topic, "g", until_idle=True) as deliveries:
            async for delivery in deliveries:
                await own.transact(acks=[delivery], events=[(topic, NewEvent(id="b", delay="9y"))])

    asyncio.run(run())
    assert [client.events.get(topic, id).state for id in "ab"] == ["processed", "scheduled"]
    assert not caplog.text


@pytest.mark.parametrize("event", [NewEvent("too long"), NewEvent(delay="soon"), "no event"])
def test_a_caught_refusal_fails_the_delivery(client, topic, event, caplog):
    client.topics.update(topic, max_payload_bytes=4)
    client.publish(topic, id="a")
    with (
        client.consume(topic, "g", max_attempts=1) as deliveries,
        pytest.raises((chronon.InvalidRequestError, TypeError), match="events"),
    ):
        client.transact(acks=[next(deliveries)], events=[(topic, event)])
    assert [letter.id for letter in client.dead_letters.list(topic, "g")] == ["a"]
    assert not caplog.text


def test_a_lost_answer_is_reported_as_unknown_and_publishes_once(client, topic, proxy, proxied):
    client.publish(topic, id="a")
    events = [(topic, NewEvent(delay="9y"))]
    with client.consume(topic, "g") as deliveries:
        proxy.lose_answer()
        with pytest.raises(chronon.LeaseLostError, match="may have committed") as caught:
            proxied.transact(acks=[next(deliveries)], events=events)
    assert (caught.value.maybe_applied, caught.value.field) == (True, "acks[0]")
    assert client.events.get(topic, "a").state == "processed"
    proxy.lose_answer()
    assert [receipt.status for receipt in proxied.transact(events=events)] == ["accepted"]
    assert client.topics.get(topic).counters.scheduled == 2
