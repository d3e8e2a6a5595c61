import json
import socket

import chronon
import pytest
from chronon import Chronon, NewEvent
from servers import problem, refusing_url


def test_a_publish_whose_answer_is_lost_is_stored_once(client, topic, proxy, proxied):
    proxy.lose_answer()
    assert proxied.publish(topic, "a", key="k").status == "accepted"
    first, second = proxy.requests
    assert first.body == second.body
    assert client.topics.get(topic).counters.published_total == 1


def test_a_cancel_or_ack_whose_answer_is_lost_succeeds(client, topic, proxy, proxied):
    client.publish(topic, id="later", delay="9y")
    proxy.lose_answer()
    proxied.events.cancel(topic, "later")
    client.publish(topic, id="now")
    with proxied.consume(topic, "g") as deliveries:
        delivery = next(deliveries)
        proxy.lose_answer()
        delivery.ack()
    assert [client.events.get(topic, id).state for id in ("later", "now")] == ["cancelled", "processed"]


def test_a_retried_cancel_of_a_due_event_still_fails(client, topic, proxy, proxied):
    client.publish(topic, id="a")
    proxy.lose_answer()
    with pytest.raises(chronon.NotScheduledError):
        proxied.events.cancel(topic, "a")


def test_a_debounce_is_not_repeated_once_it_may_have_taken_effect(topic, proxy, proxied):
    proxy.reply(429, problem(429, "over_quota", "later"))
    proxy.lose_answer()
    with pytest.raises(chronon.UnavailableError) as caught:
        proxied.events.replace(topic, "a", debounce=True)
    assert caught.value.maybe_applied and len(proxy.requests) == 2


def test_a_retry_waits_as_long_as_it_is_told(topic, proxy, proxied):
    proxy.reply(429, problem(429, "over_quota", "later", retry_after_ms=400))
    proxy.reply(503, "from a load balancer", {"retry-after": "1"})
    proxied.publish(topic)
    first, second, third = (request.at for request in proxy.requests)
    assert second - first >= 0.4 and third - second >= 1


def test_a_batch_retries_only_its_transient_failures(topic, proxy, proxied):
    stored = {"topic": topic, "id": "a", "status": "accepted", "replaced": 0, "cancelled": False}
    proxy.reply(200, {"results": [stored, {"problem": problem(503, "unavailable", "elsewhere")}]})
    receipts = proxied.publish_batch(topic, [NewEvent(id="a"), NewEvent(id="b")])
    assert [receipt.id for receipt in receipts] == ["a", "b"]
    assert [event["id"] for event in json.loads(proxy.requests[1].body)["events"]] == ["b"]


def test_a_client_leaves_dead_and_unavailable_nodes_and_stays_away(node, topic, proxy):
    proxy.reply(503, problem(503, "unavailable", "elsewhere", retry_after_ms=600_000))
    with refusing_url() as dead, Chronon([dead, proxy.url, node.url], timeout=90) as client:
        assert client.publish(topic).status == "accepted"
        client.clock.now()
    assert len(proxy.requests) == 1


def test_a_client_leaves_a_frozen_node(node, topic):
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        urls = [f"http://127.0.0.1:{frozen.getsockname()[1]}", node.url]
        with Chronon(urls, timeout=0.5, retry_for=90) as client:
            assert client.topics.get(topic).name == topic


def test_retries_end_with_an_error_that_has_the_id():
    with refusing_url() as url, Chronon(url, retry_for=0.3) as client:
        with pytest.raises(chronon.UnavailableError, match=url) as caught:
            client.publish("t")
        assert caught.value.event_id and not caught.value.maybe_applied


def test_another_kind_of_server_is_not_retried(proxy, proxied):
    proxy.reply(404, "<html>")
    with pytest.raises(chronon.ChrononError) as caught:
        proxied.topics.list()
    assert (caught.value.code, len(proxy.requests)) == ("bad_response", 1)


@pytest.mark.parametrize("urls", ["localhost:8080", "ftp://a", "http://u:p@a", "", []])
def test_a_bad_url_is_refused(urls):
    with pytest.raises(ValueError, match="URL"):
        Chronon(urls)
