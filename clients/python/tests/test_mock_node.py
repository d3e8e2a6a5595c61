"""Tests the requests that a client sends, against a mock of a node."""

import asyncio
import json
import time

import chronon
import pytest
from chronon import AsyncChronon, Chronon
from servers import Receiver, problem, wait_for

TIME = "2030-01-01T00:00:00.123Z"
HOOK = "http://127.0.0.1:8000/in"
UNAVAILABLE = problem(503, "unavailable", "elsewhere")


class MockNode(Receiver):
    """Hands out one of `ready` for each claim, and never renews the delivery "stuck"."""

    def __init__(self):
        super().__init__()
        self.ready, self.faults = [], []
        self.topic = "t"
        self.renewal = {"ok": True}

    def answer(self, request):
        if self.faults:
            return 503, {}, json.dumps(self.faults.pop(0)).encode()
        return 200, {}, json.dumps(self.result(request)).encode()

    def result(self, request):
        match request.path.rpartition("/")[2]:
            case "clock":
                return {"time": TIME}
            case "claim":
                # A node holds an idle claim, which keeps a consumer from spinning.
                time.sleep(0.02)
                return {
                    "deliveries": [delivery(self.ready.pop(0)) | {"topic": self.topic}] if self.ready else []
                }
            case "settlements":
                return {"results": [self.settle(each) for each in json.loads(request.body)["settlements"]]}
            case "webhooks":
                return {"topic": "t", "id": "a", "status": "accepted", "replaced": 1, "cancelled": False}
        return {}

    def settle(self, settlement):
        if settlement["action"] != "renew":
            return {"ok": True}
        return {"ok": False, "problem": UNAVAILABLE} if settlement["delivery_id"] == "stuck" else self.renewal

    def bodies(self, suffix):
        return [json.loads(each.body) for each in self.requests if each.path.endswith(suffix)]

    def renewed(self):
        return {each["delivery_id"] for body in self.bodies("/settlements") for each in body["settlements"]}


def delivery(id):
    event = {"topic": "t", "id": id, "payload": "", "meta": {}, "due": TIME, "partition": 0, "offset": "0"}
    lease = {"delivery_id": id, "attempt": 1, "fencing_token": "1", "lease_ms": 900}
    return event | lease | {"group": "g", "accepted": TIME}


@pytest.fixture
def mock():
    with MockNode() as mock:
        yield mock


def token_that_fails_once():
    """The first call is that of the claim, and the second that of the first renewal."""
    outcomes = iter(["token", OSError("the vault is down")])

    def token():
        if isinstance(outcome := next(outcomes, "token"), Exception):
            raise outcome
        return outcome

    return token


def test_renewals_go_on_after_the_token_function_raises(mock, caplog):
    mock.ready.append("a")
    with Chronon(mock.url, token=token_that_fails_once()) as client, client.consume("t", "g") as deliveries:
        next(deliveries)
        wait_for(mock.renewed)
    assert "the vault is down" in caplog.text


def test_async_renewals_go_on_after_the_token_function_raises(mock, caplog):
    async def consume():
        client = AsyncChronon(mock.url, token=token_that_fails_once())
        async with client, client.consume("t", "g") as deliveries:
            await anext(deliveries)
            await asyncio.to_thread(wait_for, mock.renewed)

    mock.ready.append("a")
    asyncio.run(consume())
    assert "the vault is down" in caplog.text


def test_renewals_follow_a_shortened_lease(mock):
    mock.ready.append("a")
    mock.renewal = {"ok": True, "lease_ms": 3}
    with Chronon(mock.url) as client, client.consume("t", "g") as deliveries:
        next(deliveries)
        began = time.monotonic()
        wait_for(lambda: len(mock.bodies("/settlements")) >= 40)
        assert time.monotonic() - began < 11, "the delivery's own lease needs 12 s for these"


def test_a_failing_renewal_does_not_hold_up_the_others(mock):
    def handle(delivery):
        if delivery.id == "stuck":
            wait_for(mock.renewed)
            mock.ready.append("other")
        try:
            wait_for(lambda: "other" in mock.renewed())
        finally:
            consumer.stop()

    mock.ready.append("stuck")
    with Chronon(mock.url, retry_for=600) as client:
        consumer = client.consume("t", "g")
        consumer.run(handle, concurrency=2)
    assert "other" in mock.renewed()


@pytest.mark.parametrize(
    ("topics", "start", "sent"),
    [
        ("shop.*", "latest", TIME),
        (["mail", "shop.*"], "latest", TIME),
        (["mail", "shop"], "latest", "latest"),
        ("shop", "latest", "latest"),
        ("shop.*", "earliest", "earliest"),
    ],
)
def test_latest_with_a_prefix_becomes_one_fixed_time(mock, topics, start, sent):
    mock.topic = "shop.a" if "shop.*" in topics else "shop"
    mock.ready.append("a")
    with Chronon(mock.url) as client:
        client.consume(topics, "g", start=start, ordered=True, until_idle=True).run(lambda _: None)
    assert [body["options"] for body in mock.bodies("/claim")] == [{"from": sent, "ordered": True}] * 2
    assert sum(each.path == "/v1/clock" for each in mock.requests) == (1 if sent == TIME else 0)


def test_a_consumer_outlasts_an_outage_of_the_clock(mock):
    mock.ready.append("a")
    mock.faults.append(UNAVAILABLE)
    with Chronon(mock.url, retry_for=0) as client, client.consume("t*", "g", start="latest") as deliveries:
        assert next(deliveries).id == "a"
    assert [each.path for each in mock.requests[:2]] == ["/v1/clock"] * 2


def test_a_webhook_is_retried_with_replace_and_not_with_debounce(mock):
    with Chronon(mock.url) as client:
        mock.faults.append(UNAVAILABLE)
        assert client.webhook(HOOK, id="a", replace=True).replaced == 1
        mock.faults.append(UNAVAILABLE)
        with pytest.raises(chronon.UnavailableError) as caught:
            client.webhook(HOOK, id="a", debounce=True)
    assert caught.value.maybe_applied
    sent = [(body.get("replace"), body.get("debounce")) for body in mock.bodies("/webhooks")]
    assert sent == [(True, None), (True, None), (None, True)]


@pytest.mark.parametrize("option", ["replace", "debounce"])
def test_replacing_a_webhook_needs_an_id(mock, option):
    with Chronon(mock.url) as client, pytest.raises(ValueError, match="need id"):
        client.webhook(HOOK, **{option: True})
