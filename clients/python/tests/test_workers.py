"""A worker outlives changes of its group and its token, and ends only when it is idle."""

import asyncio
import threading

import chronon
import httpx
import pytest
from chronon import AsyncChronon, Chronon, NewEvent
from servers import WAIT_SECONDS_MAX, problem, wait_for

EXPIRED = problem(401, "unauthenticated", "never")


def test_a_worker_follows_a_change_of_its_groups_options(client, topic, caplog):
    options = {"max_attempts": 5, "lease": "1m", "ordered": True}
    client.publish_batch(topic, [NewEvent(), NewEvent()])
    with client.consume(topic, "g", **options) as deliveries:
        next(deliveries)
        client.groups.update(topic, "g", max_attempts=10, lease="2m")
        assert next(deliveries).lease_ms == 120_000
    assert "going on with the current options" in caplog.text
    with pytest.raises(chronon.InvalidRequestError):
        client.consume(topic, "g", **options).run(print)


def test_a_worker_creates_its_deleted_group_with_its_options(client, topic):
    with client.consume(topic, "g", max_attempts=5, until_idle=True) as deliveries:
        list(deliveries)
        client.groups.delete(topic, "g", force=True)
        list(deliveries)
    assert client.groups.get(topic, "g").max_attempts == 5


def test_a_tail_outlives_each_of_its_tokens(chronon_node):
    url = chronon_node.url
    admin_token = httpx.post(f"{url}/v1/auth/enable", timeout=WAIT_SECONDS_MAX).json()["token"]

    def issue():
        body = {"identity": "reader", "rights": [{"action": "manage", "topics": "t"}], "expires_in": "1h"}
        headers = {"authorization": f"Bearer {admin_token}"}
        tokens.append(
            httpx.post(f"{url}/v1/tokens", json=body, headers=headers, timeout=WAIT_SECONDS_MAX).json()[
                "token"
            ]
        )
        return tokens[-1]

    tokens = []
    with Chronon(url, token=admin_token) as admin, Chronon(url, token=issue) as client:
        admin.topics.create("t")
        with client.tail("t") as tail:
            for count in (2, 3):
                admin.clock.advance("2h")

                def has_reconnected(count=count):
                    assert admin.publish("t").id == next(tail).id
                    return len(tokens) >= count

                wait_for(has_reconnected)


@pytest.mark.parametrize(("token", "requests"), [("fixed", 1), (lambda: "renewed", 2)])
def test_a_call_asks_a_token_function_again_once(proxy, token, requests):
    for _ in range(3):
        proxy.reply(401, EXPIRED)
    with Chronon(proxy.url, token=token) as client, pytest.raises(chronon.AuthenticationError):
        client.publish("t")
    assert len(proxy.requests) == requests


def test_a_redrive_that_lost_its_token_halfway_is_not_repeated(proxy):
    proxy.reply(401, EXPIRED)
    with (
        Chronon(proxy.url, token=lambda: "t") as client,
        pytest.raises(chronon.AuthenticationError) as caught,
    ):
        client.dead_letters.redrive("t", "g", all=True)
    assert caught.value.maybe_applied and len(proxy.requests) == 1


def test_claims_renewals_and_settlements_wait_for_a_new_token(client, topic, proxy):
    def expire():
        for _ in range(3):
            proxy.reply(401, EXPIRED)

    client.publish_batch(topic, [NewEvent(), NewEvent()])
    with (
        Chronon(proxy.url, token=lambda: "t") as worker,
        worker.consume(topic, "g", lease="9s") as deliveries,
    ):
        first = next(deliveries)
        expire()
        first.ack()
        expire()
        second = next(deliveries)
        expire()
        wait_for(lambda: sum(each.path == "/v1/settlements" for each in proxy.requests) >= 4)
    assert not second.lease_lost and client.groups.get(topic, "g").lag == 0


def test_an_empty_claim_with_more_is_not_idle(client, topic, proxy, proxied):
    async def consume():
        async with AsyncChronon(proxy.url) as worker:
            proxy.reply(200, more)
            await worker.consume(topic, "async-run", until_idle=True).run(seen.append)
            proxy.reply(200, more)
            async with worker.consume(topic, "async-loop", until_idle=True) as deliveries:
                seen.extend([each async for each in deliveries])

    more = {"deliveries": [], "more": True}
    seen = []
    client.publish(topic)
    proxy.reply(200, more)
    proxied.consume(topic, "run", until_idle=True).run(seen.append)
    proxy.reply(200, more)
    with proxied.consume(topic, "loop", until_idle=True) as deliveries:
        seen.extend(deliveries)
    asyncio.run(consume())
    assert [each.group for each in seen] == ["run", "loop", "async-run", "async-loop"]


def test_until_idle_claims_the_event_that_a_handler_waits_for(client, topic):
    def handle(delivery):
        if delivery.id == "parent":
            client.publish(topic, id="child", delay="1s")
            assert finished.wait(WAIT_SECONDS_MAX)
        finished.set()

    finished = threading.Event()
    client.publish(topic, id="parent")
    client.consume(topic, "g", max_attempts=1, until_idle=True).run(handle, concurrency=2)
    assert client.events.get(topic, "parent").state == "processed"


def test_until_idle_finds_a_match_behind_filtered_events(client, topic):
    client.publish_batch(topic, [NewEvent(key="k")] * 1000)
    client.publish(topic, id="match", key="k", meta={"kind": "mail"})
    with client.consume(topic, "g", filter={"kind": "mail"}, until_idle=True) as deliveries:
        assert [each.id for each in deliveries] == ["match"]


def test_until_idle_finds_an_event_behind_a_blocked_key(chronon_client):
    def handle(delivery):
        keys.append(delivery.key)
        delivery.fail(retry_in="1h")

    keys = []
    chronon_client.topics.create("t", partitions=1)
    # One log entry looks at 4,096 events.
    chronon_client.publish_batch("t", [NewEvent(key="blocked")] * 4200 + [NewEvent(key="free")])
    chronon_client.consume("t", "g", ordered=True, until_idle=True).run(handle)
    assert keys == ["blocked", "free"]
