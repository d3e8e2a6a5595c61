import json
from datetime import UTC, datetime, timedelta

import pytest
from chronon import SignatureError, generate_secret, verify_webhook
from servers import wait_for

# The test vector of Standard Webhooks.
SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
BODY = b'{"test": 2432232314}'
SIGNED = datetime.fromtimestamp(1614265330, UTC)
HEADERS = {
    "Webhook-Id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
    "Webhook-Timestamp": "1614265330",
    "Webhook-Signature": "v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
}


def test_any_of_several_secrets_verifies():
    assert verify_webhook(BODY, HEADERS, [generate_secret(), SECRET], now=SIGNED).timestamp == SIGNED


@pytest.mark.parametrize(
    "change",
    [
        {"body": BODY + b" "},
        {"secrets": "whsec_" + "A" * 32},
        {"now": SIGNED + timedelta(seconds=301)},
        {"now": SIGNED - timedelta(seconds=301)},
        {"headers": {}},
        {"headers": HEADERS | {"Webhook-Id": "other"}},
        {"headers": HEADERS | {"Webhook-Timestamp": "9" * 5000}},
        {"headers": HEADERS | {"Webhook-Signature": "v1,ü"}},
    ],
)
def test_a_changed_or_stale_request_is_refused(change):
    with pytest.raises(SignatureError):
        verify_webhook(**{"body": BODY, "headers": HEADERS, "secrets": SECRET, "now": SIGNED} | change)


def test_a_parsed_body_and_an_empty_secret_are_programming_errors():
    with pytest.raises(TypeError, match="raw bytes"):
        verify_webhook(json.loads(BODY), HEADERS, SECRET)
    for secrets in ("", [], "whsec_!"):
        with pytest.raises(ValueError, match="secret"):
            verify_webhook(BODY, HEADERS, secrets)


def test_a_request_of_an_advanced_node_verifies_and_decodes(node, client, topic, receiver):
    secrets = [generate_secret(), generate_secret()]
    client.endpoints.set(topic, "e", f"{receiver.url}/in", secrets=secrets)
    meta = {"OrderId": "7", "ship to": "Köln", "rate": "100% sure", "id": "1", "Id": "2"}
    node.advance("1h")
    receipt = client.publish(topic, b"\xff", id="größe", key="k", meta=meta)
    request = wait_for(lambda: receiver.requests)[0]
    for secret in [*secrets, secrets[0].rstrip("=")]:
        webhook = verify_webhook(request.body, request.headers, secret)
        assert (webhook.topic, webhook.event_id, webhook.key, webhook.attempt) == (topic, "größe", "k", 1)
        assert (webhook.body, webhook.due) == (b"\xff", receipt.due)
        assert webhook.meta == meta | {"content-type": "application/octet-stream"}


def test_one_call_schedules_a_webhook(node, client, receiver):
    receipt = client.webhook(f"{receiver.url}/in", {"a": 1}, headers={"x-team": "a"}, delay=timedelta(days=1))
    assert client.events.get(receipt.topic, receipt.id).state == "scheduled"
    node.advance("1d")
    [request] = receiver.requests
    assert (json.loads(request.body), request.headers["x-team"]) == ({"a": 1}, "a")
    with pytest.raises(ValueError, match="needs id"):
        client.webhook(f"{receiver.url}/in", every="1h")
    assert client.webhook(f"{receiver.url}/in", id="r", every="1h", count=2).status == "recurring"
    node.advance("5h")
    assert len(receiver.requests) == 3


def test_a_webhook_is_replaced_or_debounced(node, client, receiver):
    def schedule(body, **options):
        receipt = client.webhook(f"{receiver.url}/in", body, id="replaced", delay="1h", **options)
        return receipt.status, receipt.replaced

    assert schedule("a") == ("accepted", 0)
    assert schedule("b", replace=True) == ("accepted", 1)
    node.advance("1h")
    assert schedule("c", debounce=True) == ("accepted", 0)
    assert schedule("d", debounce=True) == ("accepted", 1)
    node.advance("1h")
    wait_for(lambda: len(receiver.requests) >= 2)
    assert [request.body for request in receiver.requests] == [b"b", b"d"]


def test_signing_a_waiting_webhook_keeps_its_url(node, client, receiver):
    receipt = client.webhook(f"{receiver.url}/remind", delay="1h")
    assert client.endpoints.set(receipt.topic, "origin", secrets=SECRET).signed
    node.advance("1h")
    request = wait_for(lambda: receiver.requests)[0]
    assert request.path == "/remind"
    assert verify_webhook(request.body, request.headers, SECRET).event_id == receipt.id
