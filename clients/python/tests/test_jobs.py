"""Tests long calls that run as jobs, against a mock of a load balancer."""

import asyncio
import json

import chronon
import pytest
from chronon import AsyncChronon, Chronon
from servers import Receiver, problem

RESULT = {"matched": 2, "redriven": 2, "letters": ["1000:1", "1000:2"]}
OTHER_NODE = problem(503, "unavailable", "elsewhere", retry_after_ms=60_000)
OLDER_NODE = problem(404, "no_route", "never")


def job(state, result=None):
    return {"id": "1-a", "state": state, "result": result}


class Balancer(Receiver):
    """Starts a job, and answers each request about it with the next of `answers`. The last one stays."""

    def __init__(self, *answers):
        super().__init__()
        self.answers = list(answers)

    def answer(self, request):
        if request.method == "POST":
            is_job = request.headers["prefer"] == "respond-async"
            return (202, {}, json.dumps(job("running")).encode()) if is_job else (504, {}, b"")
        body = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return body.get("status", 200), {}, json.dumps(body).encode()

    def methods(self):
        return [request.method for request in self.requests]


def test_a_redrive_polls_its_job_past_other_nodes():
    answers = OTHER_NODE, job("running"), OLDER_NODE, OTHER_NODE, job("succeeded", RESULT)
    with Balancer(*answers) as balancer, Receiver() as other, Chronon([balancer.url, other.url]) as client:
        assert client.dead_letters.redrive("t", "g", all=True) == chronon.Redrive(**RESULT)
    assert balancer.methods() == ["POST"] + ["GET"] * 5 and not other.requests


@pytest.mark.parametrize(
    ("answer", "kind", "maybe_applied"),
    [
        (job("failed", problem(404, "not_found", "never")), chronon.NotFoundError, False),
        (job("failed", problem(503, "unavailable", "elsewhere")), chronon.UnavailableError, True),
        (job("cancelled"), chronon.ChrononError, True),
        (problem(404, "not_found", "never"), chronon.UnavailableError, True),
    ],
)
def test_a_job_that_fails_or_is_forgotten_is_not_repeated(answer, kind, maybe_applied):
    with Balancer(answer) as balancer, Chronon(balancer.url) as client, pytest.raises(kind) as caught:
        client.dead_letters.redrive("t", "g", all=True)
    assert caught.value.maybe_applied == maybe_applied and balancer.methods() == ["POST", "GET"]


def test_a_cancelled_task_stops_its_job():
    async def cancel_redrive(balancer):
        async with AsyncChronon(balancer.url) as client:
            task = asyncio.create_task(client.dead_letters.redrive("t", "g", all=True))
            while "GET" not in balancer.methods() and not task.done():
                await asyncio.sleep(0.01)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

    with Balancer(job("running")) as balancer:
        asyncio.run(cancel_redrive(balancer))
    assert "DELETE" in balancer.methods()


def test_a_node_without_jobs_answers_the_call_itself(proxy):
    proxy.reply(200, RESULT)
    with Chronon(proxy.url) as client:
        assert client.dead_letters.redrive("t", "g", all=True) == chronon.Redrive(**RESULT)


def test_a_backfill_can_run_as_a_job(client, topic, proxy):
    client.schedules.set(topic, "daily", cron="0 0 * * *")
    preferences = []

    def answer(request):
        preferences.append(request.headers["prefer"])
        return proxy.forward(request)

    proxy.answer = answer
    with Chronon(proxy.url) as proxied:
        period = "2020-01-01T00:00:00Z", "2020-01-03T00:00:00Z"
        assert proxied.schedules.backfill(topic, "daily", *period, as_job=True).accepted == 3
    assert preferences[0] == "respond-async"
