import threading
import time

import pytest
from chronon import NewEvent
from servers import problem, wait_for


def outcomes(client, topic, id):
    return [(attempt.outcome, attempt.reason) for attempt in client.events.get(topic, id).attempts]


def test_a_handler_fails_by_raising_and_acknowledges_by_returning(client, topic, caplog):
    client.publish(topic, id="a")
    consumer, tokens = client.consume(topic, "g", backoff="10ms"), []
    keys = []

    def handle(delivery):
        tokens.append(delivery.fencing_token)
        keys.append(delivery.delivery_key)
        if delivery.attempt == 1:
            raise KeyError("paper")
        consumer.stop()

    consumer.run(handle)
    assert outcomes(client, topic, "a") == [("failed", "KeyError: 'paper'"), ("succeeded", None)]
    assert tokens[0] < tokens[1]
    assert keys[0] and keys[0] == keys[1]
    assert "the handler failed on event 'a'" in caplog.text


def test_a_loop_acknowledges_at_a_break_and_fails_at_an_exception(client, topic):
    client.publish(topic, id="a")
    with client.consume(topic, "g") as deliveries:
        for _ in deliveries:
            break
    assert client.events.get(topic, "a").state == "processed"
    client.publish(topic, id="b")
    with pytest.raises(OSError, match="full"), client.consume(topic, "g") as deliveries:
        for _ in deliveries:
            raise OSError("full")
    assert outcomes(client, topic, "b") == [("failed", "OSError: full")]


def test_an_interrupt_uses_no_attempt(client, topic):
    client.publish(topic, id="a")

    def interrupt(_):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        client.consume(topic, "g", max_attempts=1).run(interrupt)
    with client.consume(topic, "g") as deliveries:
        assert next(deliveries).id == "a"


def test_renewals_keep_a_delivery_beyond_its_lease(client, topic, proxy, proxied):
    client.publish(topic, id="a")
    with proxied.consume(topic, "g", lease="9s") as deliveries:
        delivery = next(deliveries)
        # The fourth renewal comes after the end of the first lease.
        wait_for(lambda: sum(each.path == "/v1/settlements" for each in proxy.requests) >= 4)
        assert not delivery.lease_lost
    assert outcomes(client, topic, "a") == [("succeeded", None)]


def test_a_lost_lease_is_reported(client, node, topic, caplog):
    client.publish(topic, id="a")
    with client.consume(topic, "g", lease="1s") as deliveries:
        delivery = next(deliveries)
        node.advance("1m")
        wait_for(lambda: delivery.lease_lost)
    assert "lost the lease of event 'a'" in caplog.text


def test_handlers_run_concurrently_up_to_the_limit(client, topic):
    client.publish_batch(topic, [NewEvent(n) for n in range(12)])
    barrier, seen, threads = threading.Barrier(4, timeout=90), [], set()

    def handle(delivery):
        barrier.wait()
        threads.add(threading.get_ident())
        seen.append(delivery.payload)

    client.consume(topic, "g", until_idle=True).run(handle, concurrency=4)
    assert (sorted(seen), len(threads)) == (list(range(12)), 4)
    assert client.groups.get(topic, "g").lag == 0


def test_a_consumer_takes_several_topics_or_a_prefix(client, topic):
    names = [f"{topic}.a", f"{topic}.b"]
    for name in names:
        client.publish(name)
    for group, topics in (("listed", names), ("prefix", f"{topic}.*")):
        with client.consume(topics, group, until_idle=True) as deliveries:
            assert sorted(each.topic for each in deliveries) == names


def test_a_prefix_from_latest_reads_a_new_topic_from_its_first_event(client, node, topic):
    client.publish(f"{topic}.a", id="old")
    node.advance("1s")

    def consume():
        return client.consume(f"{topic}.*", "g", start="latest", lease="1m", until_idle=True)

    with consume() as deliveries:
        assert list(deliveries) == []
        client.publish(f"{topic}.b", id="first")
        assert wait_for(lambda: [each.id for each in deliveries]) == ["first"]
    # Another member has another start time, and joins the group where it is.
    client.publish(f"{topic}.b", id="second")
    node.advance("1s")
    with consume() as deliveries:
        assert wait_for(lambda: [each.id for each in deliveries]) == ["second"]


def test_a_consumer_outlasts_an_outage(client, topic, proxy, proxied, caplog):
    client.publish(topic, id="a")
    proxy.reply(503, problem(503, "unavailable", "elsewhere", retry_after_ms=600_000))
    began = time.monotonic()
    with proxied.consume(topic, "g") as deliveries:
        assert next(deliveries).id == "a"
    assert "cannot claim events" in caplog.text
    assert time.monotonic() - began >= 1


def test_misuse_is_refused_and_acknowledges_nothing(client, topic):
    client.publish(topic, id="a")

    async def handle(_):
        pass

    with pytest.raises(TypeError, match="AsyncChronon"):
        client.consume(topic, "g").run(handle)
    with pytest.raises(RuntimeError, match="with"):
        next(client.consume(topic, "g"))
    with pytest.raises(TypeError, match="'leas'"):
        client.consume(topic, "g", leas="1s")
    assert client.events.get(topic, "a").state == "ready"
