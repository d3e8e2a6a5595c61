"""Options of events, cancelling, limits and outcomes."""

import asyncio
import json
import threading
from datetime import timedelta

import pytest
from chronon import (
    InvalidRequestError,
    LeaseLostError,
    NewEvent,
    NotScheduledError,
    generate_secret,
    verify_webhook,
)
from servers import WAIT_SECONDS_MAX, problem, wait_for

OPTIONS = {
    "priority": 2,
    "flow": "acme",
    "max_attempts": 4,
    "backoff": "2s",
    "max_backoff": "1m",
    "backoff_jitter": 20,
    "timeout": "30s",
}


def options_of(model):
    return {name: getattr(model, name) for name in OPTIONS}


def test_each_way_to_publish_takes_the_options(client, topic):
    client.publish(topic, id="single", **OPTIONS | {"timeout": timedelta(seconds=30)})
    client.publish_batch(topic, [NewEvent(id="batch", **OPTIONS)])
    client.transact(events=[(topic, NewEvent(id="transaction", **OPTIONS))])
    client.events.replace(topic, "debounce", debounce=True, max_wait="1m", **OPTIONS)
    with client.consume(topic, "g", until_idle=True) as deliveries:
        assert [options_of(delivery) for delivery in deliveries] == [OPTIONS] * 4
    client.schedules.set(topic, "s", cron="0 9 1 1 *", overlap="skip", **OPTIONS)
    client.schedules.update(topic, "s", priority=1)
    schedule = client.schedules.get(topic, "s")
    assert (schedule.overlap, options_of(schedule)) == ("skip", OPTIONS | {"priority": 1})
    with pytest.raises(TypeError, match="'priorty'"):
        client.publish(topic, priorty=1)
    with pytest.raises(InvalidRequestError) as refusal:
        client.publish(topic, priority=6)
    assert refusal.value.field == "priority"


def test_only_the_new_cancel_takes_an_event_that_is_due(client, topic):
    client.publish(topic, id="a")
    with client.consume(topic, "g") as deliveries:
        delivery = next(deliveries)
        with pytest.raises(NotScheduledError):
            client.events.cancel(topic, "a")
        assert client.events.cancel_unfinished(topic, "a") == "running"
        with pytest.raises(LeaseLostError) as refusal:
            delivery.ack()
    assert refusal.value.cancelled
    with pytest.raises(NotScheduledError):
        client.events.cancel_unfinished(topic, "a")


def test_a_filter_finds_and_cancels_events(client, topic):
    meta = {"kind": "mail", "to": "a=b&c"}
    client.publish(topic, id="a", delay="1d", flow="acme", meta=meta)
    client.publish(topic, id="b", delay="1d", flow="acme", meta={"kind": "mail"})
    late = client.publish(topic, id="c", delay="9d")
    assert [event.id for event in client.events.list(topic, meta=meta)] == ["a"]
    assert [event.id for event in client.events.list(topic, due_from=late.due)] == ["c"]
    with pytest.raises(InvalidRequestError):
        client.events.cancel_matching(topic)
    assert client.events.cancel_matching(topic, all=True, dry_run=True).matched == 3
    assert client.events.cancel_matching(topic, flow="acme", meta={"kind": "mail"}).scheduled == 2
    assert [event.id for event in client.events.list(topic)] == ["c"]


def test_limits_are_replaced_as_a_whole(client, topic):
    client.consume(topic, "g", until_idle=True, worker="w1").run(print)
    client.groups.set_limits(topic, "g", concurrency=2, timeout=timedelta(minutes=1))
    assert client.groups.get_limits(topic, "g").timeout == "1m"
    client.groups.set_limits(topic, "g", flow_rate="5/30s")
    limits = client.groups.get_limits(topic, "g")
    assert (limits.concurrency, limits.flow_rate) == (None, "5/30s")
    client.endpoints.set(topic, "e", f"topic:{client.topics.create(f'{topic}-copy').name}", filter={"a": "b"})
    assert client.groups.get(topic, "endpoint:e").filter == {"a": "b"}
    client.endpoints.set_limits(topic, "e", flow_concurrency=3)
    assert client.endpoints.get_limits(topic, "e").flow_concurrency == 3


def test_an_outcome_has_results_and_stack_traces(node, topic):
    async def main():
        async with node.async_client() as client:
            await client.publish(topic, id="a")
            assert not (await client.events.outcome(topic, "a")).finished
            waiting = asyncio.create_task(client.events.outcome(topic, "a", wait="1m", group="g"))
            async with client.consume(topic, "g", worker="w1") as deliveries:
                await (await anext(deliveries)).fail("no", retry_in="0s", stack="é" * 9000 + "the end")
                delivery = await anext(deliveries)
                with pytest.raises(TypeError):
                    await delivery.ack({1})
                await delivery.ack(b"\xff")
            return await waiting

    outcome = asyncio.run(main())
    assert (outcome.status, outcome.results[0].result) == ("processed", b"\xff")
    failure = outcome.deliveries[0].attempts[0]
    assert (failure.worker, failure.stack[-8:]) == ("w1", "éthe end")


def test_a_schedule_lists_the_runs_that_it_has_skipped(chronon_node, chronon_client):
    chronon_client.consume(chronon_client.topics.create("t").name, "g", until_idle=True).run(print)
    chronon_client.schedules.set("t", "s", every="1h", overlap="skip")
    chronon_node.advance("2h")
    runs = chronon_client.schedules.runs("t", "s")
    assert runs[0].status == "skipped" != runs[-1].status
    assert runs[0].at > runs[-1].at


def test_handlers_share_a_request_and_retry_only_its_unanswered_part(client, proxy, proxied):
    topic = client.topics.create("one-partition", partitions=1).name
    client.publish_batch(topic, [NewEvent() for _ in range(20)])
    ended = []
    sizes = []

    def answer(request):
        if not request.path.endswith("/claim"):
            wait_for(lambda: len(ended) == 20)
        if request.path != "/v1/settlements":
            return proxy.forward(request)
        first, *rest = json.loads(request.body)["settlements"]
        if sizes or rest[1:]:
            sizes.append(1 + len(rest))
        if len(sizes) != 1:
            return proxy.forward(request)
        request.body = json.dumps({"settlements": [first]}).encode()
        results = json.loads(proxy.forward(request)[2])["results"]
        results += [{"ok": False, "problem": problem(503, "unavailable", "elsewhere")}] * len(rest)
        return 200, {}, json.dumps({"results": results}).encode()

    def handle(delivery):
        together.wait(WAIT_SECONDS_MAX)
        ended.append(delivery)

    together = threading.Barrier(20)
    proxy.answer = answer
    proxied.consume(topic, "g", until_idle=True, lease="1h").run(handle, concurrency=20)
    assert sizes[1] == sizes[0] - 1 > 1
    assert (len(ended), client.groups.get(topic, "g").lag) == (20, 0)


def test_a_webhook_takes_a_tenant_a_method_and_a_secret(client, receiver):
    secret = generate_secret()
    terms = {"tenant": "shop", "method": "PUT", "secret": secret, "timeout": "5s"}
    receipt = client.webhook(receiver.url, "hi", id="a", **terms)
    [request] = wait_for(lambda: receiver.requests)
    assert (receipt.topic, request.method) == ("webhook.tenant.shop", "PUT")
    assert verify_webhook(request.body, request.headers, secret).event_id == "a"
    recurring = client.webhook(receiver.url, id="b", cron="0 9 1 1 *", overlap="skip", **terms)
    assert client.schedules.get(recurring.topic, recurring.id).overlap == "skip"
