"""Retries, postponements and schedules, while `advance` lets the time pass."""

import threading
from datetime import timedelta

import httpx
import pytest
from chronon import Chronon, PermissionDeniedError, PostponeError, Tasks, current_delivery
from chronon._core.spans import seconds_of
from chronon._tasks.crons import plan
from servers import WAIT_SECONDS_MAX


def test_advance_runs_each_call_at_its_time_in_this_thread(own_tasks):
    threads = []
    nights = []

    @own_tasks.task
    def step():
        threads.append(threading.current_thread())
        step.options(delay="3d").enqueue()

    own_tasks.task(name="nightly", cron="0 3 * * *", overlap="skip")(lambda: nights.append(1))
    step.enqueue()
    assert own_tasks.advance("14d") == 19
    assert (threads, len(nights)) == ([threading.current_thread()] * 5, 14)


def test_advance_follows_the_rate_of_a_task(own_tasks, chronon_client):
    send = own_tasks.task(name="send")(lambda: None)
    own_tasks.drain()
    limits = chronon_client.groups.set_limits("tasks", "workers", tasks={"send": {"rate": "1/1h"}})
    assert limits.tasks["send"].rate == "1/1h"
    send.enqueue_many([{}] * 5)
    assert own_tasks.advance("150m") == 3
    summary = chronon_client.groups.tasks("tasks", "workers")
    assert [(each.name, each.succeeded) for each in summary.tasks] == [("send", 3)]


@pytest.mark.parametrize("limit", [1, 12])
def test_the_options_of_a_task_hold_for_a_foreign_call(own_tasks, chronon_client, limit):
    times = []

    @own_tasks.task(max_attempts=limit, backoff="2h", max_backoff="5h")
    def pay():
        times.append(chronon_client.clock.now())
        raise OSError

    own_tasks.task(name="other", backoff="1s")(lambda: 1 / 0)
    for name in ("pay", "other"):
        chronon_client.publish("tasks", id=name, meta={"task": name})
    with pytest.raises(OSError):
        own_tasks.advance("9d")
    hours = [round((each - times[0]) / timedelta(hours=1)) for each in times]
    assert (len(hours), hours[:4]) == (limit, [0, 2, 6, 11][:limit])
    letters = chronon_client.dead_letters.list("tasks", "workers")
    assert {letter.id: letter.attempts for letter in letters} == {"pay": limit, "other": 10}


def test_the_priority_and_the_flow_of_a_task_hold_for_a_foreign_call(own_tasks, chronon_client):
    runs = []
    own_tasks.task(name="plain")(lambda: runs.append("plain"))
    own_tasks.task(name="urgent", priority=1, flow="mailer")(lambda: runs.append("urgent"))
    for name in ("plain", "plain", "urgent"):
        chronon_client.publish("tasks", meta={"task": name})
    own_tasks.drain()
    assert runs == ["urgent", "plain", "plain"]

    chronon_client.groups.set_limits("tasks", "workers", flows={"mailer": {"rate": "1/1h"}})
    for _ in range(5):
        chronon_client.publish("tasks", meta={"task": "urgent"})
    assert own_tasks.advance("150m") == 3


def test_a_call_whose_attempts_a_crash_has_used_does_not_run(tasks, client, topic):
    runs = []
    tasks.task(name="pay", max_attempts=1)(lambda: runs.append(1))
    tasks.drain()
    client.publish(topic, id="a", meta={"task": "pay"})
    with client.consume(topic, "workers") as deliveries:
        next(deliveries).fail(retry_in="0s")
    tasks.drain()
    assert (runs, client.events.get(topic, "a").state) == ([], "dead")


def test_a_postponed_call_uses_no_attempt(own_tasks):
    attempts = []

    @own_tasks.task(max_attempts=1)
    def poll():
        attempts.append(current_delivery().attempt)
        if len(attempts) == 1:
            raise PostponeError("1h")
        if len(attempts) == 2:
            current_delivery().release(retry_in=timedelta(hours=1))

    poll.enqueue()
    assert [own_tasks.advance("50m"), own_tasks.advance("50m"), own_tasks.advance("1d")] == [1, 1, 1]
    assert attempts == [1, 1, 1]


def test_a_schedule_passes_its_arguments(own_tasks):
    seen = []

    @own_tasks.task
    def report(window: timedelta):
        seen.append((window, current_delivery().flow))

    report.options(flow="acme").schedule("acme", {"window": timedelta(days=1)}, cron="0 3 * * *")
    own_tasks.advance("2d")
    assert seen == [(timedelta(days=1), "acme")] * 2


def test_a_schedule_belongs_to_its_live_workers_or_to_a_person():
    owners = {"mine": "new", "theirs": "live", "left": "dead", "moved": "dead", "manual": None, "taken": None}
    changes = plan({"mine", "theirs", "moved", "taken", "added"}, "new", owners, {"new", "live"})
    assert changes == (["added", "moved", "taken"], ["left"])


def test_only_a_changed_schedule_needs_a_right_and_it_keeps_its_pause(chronon_node):
    def start(token, cron):
        with Chronon(chronon_node.url, token=token) as client:
            tasks = Tasks("t", client=client)
            tasks.task(name="report", cron=cron)(lambda: None)
            tasks.drain()
            return [(each.cron, each.paused) for each in client.schedules.list("t")]

    def token(*actions):
        rights = [{"action": action, "topics": "t"} for action in actions]
        return http.post("/tokens", json={"identity": actions[-1], "rights": rights}).json()["token"]

    start("", "0 9 1 1 *")
    chronon_node.client.schedules.pause("t", "report")
    with httpx.Client(base_url=f"{chronon_node.url}/v1", timeout=WAIT_SECONDS_MAX) as http:
        consumer = token("consume")
        scheduler = token("consume", "schedule")
        http.post("/auth/enable").raise_for_status()
    assert start(consumer, "0 9 1 1 *") == [("0 9 1 1 *", True)]
    with pytest.raises(PermissionDeniedError, match="cannot set the schedule 'report'.*right `schedule`"):
        start(consumer, "0 8 1 1 *")
    assert start(scheduler, "0 8 1 1 *") == [("0 8 1 1 *", True)]
    assert start(scheduler, None) == []


def test_a_worker_reads_spans_as_a_node_does():
    for text in (
        "90s",
        "1m30s",
        "1 min, 30 secs",
        "1.5 minutes",
        "PT1M30S",
        "00:01:30",
        timedelta(seconds=90),
    ):
        assert seconds_of("timeout", text) == 90
    for text in ("", "90", "-1s", "1,500s", "1 fortnight"):
        with pytest.raises(ValueError, match="timeout="):
            seconds_of("timeout", text)
