from datetime import timedelta

import chronon
import pytest


def test_a_topic_is_created_changed_and_deleted(client):
    assert client.topics.create("life", partitions=1, dedup_window=timedelta(hours=1)).dedup_window == "1h"
    assert client.topics.update("life", max_pending=5).max_pending == 5
    client.topics.pause("life")
    assert client.topics.get("life").settings.paused
    client.topics.resume("life")
    assert [topic.settings.paused for topic in client.topics.list() if topic.name == "life"] == [False]
    client.topics.delete("life")
    with pytest.raises(chronon.NotFoundError):
        client.topics.get("life")


def test_a_schedule_is_declared_paused_triggered_and_deleted(client, topic):
    schedule = client.schedules.set(topic, "s", {"a": 1}, every=timedelta(days=1))
    assert schedule.next[1] - schedule.next[0] == timedelta(days=1)
    assert client.schedules.trigger(topic, "s")
    assert client.schedules.backfill(topic, "s", "2020-01-01T00:00Z", "2020-01-03T00:00Z").accepted == 3
    assert client.schedules.pause(topic, "s").next == []
    assert client.schedules.get(topic, "s").paused
    assert not client.schedules.resume(topic, "s").paused
    assert [each.name for each in client.schedules.list(topic)] == ["s"]
    client.schedules.delete(topic, "s")
    assert client.schedules.list(topic) == []


def test_an_endpoint_keeps_settings_that_are_left_out(client, topic, receiver):
    client.endpoints.set(topic, "e", f"{receiver.url}/in", rate=5, headers={"x-team": "a"})
    client.endpoints.set(topic, "e", f"{receiver.url}/in", timeout=timedelta(seconds=3))
    endpoint = client.endpoints.get(topic, "e")
    assert (endpoint.rate, endpoint.timeout, endpoint.header_names) == (5, "3s", ["x-team"])
    assert topic in [each.topic for each in client.endpoints.list()]
    client.endpoints.delete(topic, "e")
    assert client.endpoints.list(topic) == []


def test_a_group_is_changed_paused_and_deleted(client, topic):
    client.consume(topic, "g", until_idle=True, filter={"a": "b"}).run(print)
    client.groups.update(topic, "g", max_attempts=3)
    client.groups.pause(topic, "g")
    group = client.groups.get(topic, "g")
    assert (group.max_attempts, group.paused, group.filter) == (3, True, {"a": "b"})
    client.groups.resume(topic, "g")
    assert [group.paused for group in client.groups.list(topic)] == [False]
    client.groups.delete(topic, "g", force=True)
    assert client.groups.list(topic) == []


def test_dead_letters_are_listed_redriven_and_discarded(client, topic):
    for id in "ab":
        client.publish(topic, {"id": id}, id=id)
    client.consume(topic, "g", until_idle=True).run(lambda each: each.fail("no paper", give_up=True))
    a, b = sorted(client.dead_letters.list(topic, "g"), key=lambda letter: letter.id)
    newer, older = client.dead_letters.list(topic, "g", newest_first=True)
    assert newer.died >= older.died
    assert (a.payload, a.reason) == ({"id": "a"}, "no paper")
    assert client.dead_letters.get(topic, "g", b.letter) == b
    assert client.dead_letters.discard(topic, "g", []) == 0
    with pytest.raises(chronon.InvalidRequestError):
        client.dead_letters.discard(topic, "g")
    assert client.dead_letters.discard(topic, "g", b.letter) == 1
    assert client.dead_letters.redrive(topic, "g", all=True).redriven == 1
    with client.consume(topic, "g", until_idle=True) as deliveries:
        assert [each.id for each in deliveries] == ["a"]


def test_an_update_of_a_schedule_keeps_what_is_left_out(client, topic):
    payload = {"user": 2**64 + 1}
    client.schedules.set(
        topic, "s", payload, cron="0 9 1 1 *", zone="Europe/Berlin", key="k", meta={"a": "b"}
    )
    assert client.schedules.update(topic, "s", cron="0 8 1 1 *").zone == "Europe/Berlin"
    assert client.schedules.get(topic, "s").payload == payload
    for payload in (None, "text", b"\xff"):
        client.schedules.update(topic, "s", payload)
        found = client.schedules.get(topic, "s")
        assert (found.payload, found.cron, found.key, found.meta["a"]) == (payload, "0 8 1 1 *", "k", "b")
