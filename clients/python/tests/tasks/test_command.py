"""The command `chronon-worker`, as the wheel installs it."""

import asyncio
import os
import re
import runpy
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
from chronon import Chronon, NewEvent, PermissionDeniedError
from servers import WAIT_SECONDS_MAX, cluster, events_primary, refusing_url, wait_for

COMMAND = Path(sys.executable).with_name("chronon-worker")
EXAMPLE = Path(__file__).parents[2] / "example"
APP = """
import asyncio, multiprocessing, os, pathlib, re, subprocess, sys, time
from chronon import Tasks, current_delivery

tasks = Tasks(os.environ["TOPIC"], max_attempts=1, lease=os.environ.get("LEASE", "1m"))

@tasks.task
async def block():
    name = current_delivery().id
    pathlib.Path(f"{name}.started").touch()
    while not pathlib.Path(f"{name}.go").exists():
        time.sleep(0.02)

@tasks.task
def hang():
    pathlib.Path("hang.started").touch()
    time.sleep(600)

@tasks.task
def answer():
    return 42

@tasks.task(timeout="1s")
def stuck():
    time.sleep(600)

@tasks.task(timeout="1s")
async def stuck_loop():
    time.sleep(600)

@tasks.task
async def async_answer():
    return 42

@tasks.task
def leave():
    sys.exit(3)

@tasks.task
def crash():
    os._exit(9)

@tasks.task
def spin():
    program = subprocess.Popen(["sleep", "600"])
    pathlib.Path("pids.tmp").write_text(f"{os.getpid()} {program.pid}")
    os.rename("pids.tmp", "pids")
    re.match("(a+)+b", "a" * 99)

@tasks.task
def settle_early():
    current_delivery().ack(7)

if cron := os.environ.get("CRON"):
    tasks.task(name=cron, cron="0 9 1 1 *")(lambda: None)

def child():
    hang.options(id="from-child").enqueue()
    pathlib.Path("child.started").touch()
    time.sleep(600)

@tasks.task
def fork():
    process = multiprocessing.get_context("fork").Process(target=child)
    process.start()
    while not pathlib.Path("child.started").exists():
        time.sleep(0.02)
    process.terminate()
    process.join()
"""


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:

        def start_worker(*args, **variables):
            log = stack.enter_context((tmp_path / "worker.log").open("ab"))
            env = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"} | variables
            worker = stack.enter_context(
                subprocess.Popen([COMMAND, *args], cwd=tmp_path, env=env, stderr=log)
            )
            stack.callback(worker.kill)
            return worker

        (tmp_path / "app.py").write_text(APP)
        yield start_worker


def test_a_blocked_loop_keeps_its_lease_and_finishes_after_sigterm(client, topic, proxy, start, tmp_path):
    client.publish(topic, id="a", meta={"task": "block"})
    worker = start("app", "--grace-seconds=600", TOPIC=topic, LEASE="3s", CHRONON_URL=proxy.url)
    wait_for((tmp_path / "a.started").exists)
    # The second is the repeat of a wrapper such as `uv run`.
    worker.send_signal(signal.SIGINT)
    worker.terminate()
    wait_for(lambda: "stopping" in (tmp_path / "worker.log").read_text())
    wait_for(lambda: any(request.method == "DELETE" for request in proxy.requests))
    client.publish(topic, id="b", meta={"task": "block"})
    wait_for(lambda: any(request.path == "/v1/settlements" for request in proxy.requests))
    (tmp_path / "a.go").touch()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
    assert [client.events.get(topic, id).state for id in "ab"] == ["processed", "ready"]


def test_a_task_may_fork_and_unfinished_work_goes_back_at_the_deadline(node, client, topic, start, tmp_path):
    client.publish(topic, id="parent", meta={"task": "fork"})
    worker = start("app:tasks", "--concurrency=2", "--grace-seconds=0.1", TOPIC=topic, CHRONON_URL=node.url)
    wait_for((tmp_path / "hang.started").exists)
    wait_for(lambda: client.events.get(topic, "parent").state == "processed")
    worker.terminate()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
    with client.consume(topic, "workers", until_idle=True) as deliveries:
        assert [delivery.id for delivery in deliveries] == ["from-child"]


def test_a_named_worker_needs_only_the_right_to_consume(chronon_node, start):
    def token(action):
        rights = [{"action": action, "topics": "t"}]
        return http.post("/tokens", json={"identity": action, "rights": rights}).json()["token"]

    chronon_node.client.topics.create("t")
    with httpx.Client(base_url=f"{chronon_node.url}/v1", timeout=WAIT_SECONDS_MAX) as http:
        tokens = {action: token(action) for action in ("publish", "consume", "read")}
        http.post("/auth/enable").raise_for_status()
    worker = start("app", TOPIC="t", CHRONON_URL=chronon_node.url, CHRONON_TOKEN=tokens["consume"])
    with (
        Chronon(chronon_node.url, token=tokens["publish"]) as caller,
        Chronon(chronon_node.url, token=tokens["read"]) as reader,
    ):
        caller.publish("t", id="a", meta={"task": "answer"})
        with pytest.raises(PermissionDeniedError):
            caller.events.outcome("t", "a")
        outcome = reader.events.outcome("t", "a", wait="1m")
        assert outcome.results[0].result == 42
        assert outcome.deliveries[0].attempts[0].worker.startswith(f"{socket.gethostname()}:{worker.pid}:")
        [listed] = reader.groups.workers("t", "workers")
        assert listed.name == outcome.deliveries[0].attempts[0].worker


def outcome_of(client, topic, task):
    """Calls a task as another language does."""
    id = client.publish(topic, meta={"task": task}).id
    wait_for(lambda: client.events.outcome(topic, id, group="workers", wait="5s").finished)
    outcome = client.events.outcome(topic, id, group="workers")
    return outcome.results[0].result if outcome.results else outcome.deliveries[0].attempts[-1].reason


def is_running(pid):
    state = subprocess.run(
        ["ps", "-o", "stat=", "-p", pid], capture_output=True, text=True, check=False
    ).stdout
    return state.strip()[:1] not in ("", "Z")


def test_a_hang_or_an_exit_costs_no_other_call(node, client, topic, start, tmp_path):
    worker = start("app", TOPIC=topic, CHRONON_URL=node.url)
    wait_for(lambda: client.groups.list(topic))
    assert outcome_of(client, topic, "leave") == "SystemExit: 3"
    assert outcome_of(client, topic, "stuck") == "it has passed its timeout of 1 s"
    assert outcome_of(client, topic, "stuck_loop") == "it has passed its timeout of 1 s"
    assert outcome_of(client, topic, "async_answer") == 42
    worker.terminate()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
    assert "of task 'stuck' has failed" in (tmp_path / "worker.log").read_text()


def test_a_worker_with_too_many_stuck_threads_exits(node, client, topic, start, tmp_path):
    client.publish_batch(topic, [NewEvent(meta={"task": "stuck"})] * 200)
    assert start("app", "--concurrency=100", TOPIC=topic, CHRONON_URL=node.url).wait(WAIT_SECONDS_MAX) == 1
    assert "restart the worker with --processes" in (tmp_path / "worker.log").read_text()


def test_child_processes_survive_a_crash_and_end_a_cancelled_call(node, client, topic, start, tmp_path):
    worker = start("app", "--processes", TOPIC=topic, LEASE="6s", CHRONON_URL=node.url)
    wait_for(lambda: client.groups.list(topic))
    assert outcome_of(client, topic, "crash") == "its process has ended with status 9"
    assert outcome_of(client, topic, "settle_early") == 7
    client.publish(topic, id="spin", meta={"task": "spin"})
    wait_for((tmp_path / "pids").exists)
    client.events.cancel_unfinished(topic, "spin")
    assert outcome_of(client, topic, "async_answer") == 42
    wait_for(lambda: not any(map(is_running, (tmp_path / "pids").read_text().split())))
    worker.terminate()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
    assert "cannot settle" not in (tmp_path / "worker.log").read_text()


def test_an_idle_worker_is_listed_and_healthy_only_with_a_node(node, client, topic, start, tmp_path):
    def probe(url):
        log = tmp_path / "worker.log"
        log.write_text("")
        start("app", "--health-port=0", TOPIC=topic, CHRONON_URL=url)
        port = wait_for(lambda: re.search(r"127.0.0.1, port (\d+)", log.read_text()))[1]
        return lambda: httpx.get(f"http://127.0.0.1:{port}/health", timeout=WAIT_SECONDS_MAX)

    with refusing_url() as url:
        answer = probe(url)()
        assert (answer.status_code, answer.json()["status"]) == (503, "connecting")
        get = probe(node.url)
        wait_for(lambda: get().status_code == 200)
    assert get().json() == {"status": "ok", "running": 0}
    wait_for(lambda: [each.open for each in client.groups.workers(topic, "workers")] == [0])


def test_a_schedule_ends_with_the_last_worker_that_declares_it(node, client, topic, start, tmp_path):
    def names():
        return {each.name for each in client.schedules.list(topic)}

    client.schedules.set(topic, "by-hand", cron="0 9 1 1 *")
    old = start("app", TOPIC=topic, CRON="old", CHRONON_URL=node.url)
    wait_for(lambda: "old" in names())
    start("app", TOPIC=topic, CRON="new", LEASE="2m", CHRONON_URL=node.url)
    wait_for(lambda: "new" in names())
    assert names() == {"by-hand", "old", "new"}
    assert client.groups.get(topic, "workers").lease == "2m"
    old.terminate()
    wait_for(lambda: names() == {"by-hand", "new"})
    assert "ERROR" not in (tmp_path / "worker.log").read_text()


def test_a_worker_under_load_stops_without_using_an_attempt(node, client, topic, start):
    client.publish_batch(topic, [NewEvent(meta={"task": "answer"})] * 2000)
    worker = start("app", "--concurrency=4", TOPIC=topic, CHRONON_URL=node.url)
    wait_for(lambda: client.groups.list(topic) and client.groups.get(topic, "workers").lag < 2000)
    worker.terminate()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
    group = client.groups.get(topic, "workers")
    assert (group.open, group.dead) == (0, 0)


def test_a_wrong_target_is_named(start, tmp_path):
    assert start("app.py", TOPIC="t").wait(WAIT_SECONDS_MAX) == 2
    assert "cannot find the module 'app.py'" in (tmp_path / "worker.log").read_text()


def test_the_example_fits_in_60_lines():
    assert sum(len(file.read_text().splitlines()) for file in EXAMPLE.glob("*.py")) <= 60


@pytest.mark.skipif(not os.environ.get("CHRONON_FULL"), reason="it needs CHRONON_FULL=1")
def test_the_example_loses_no_job_while_workers_and_the_primary_are_killed(start, tmp_path):
    service = runpy.run_path(str(EXAMPLE / "service.py"))
    users = []

    async def sign_up(count):
        transport = httpx.ASGITransport(service["app"])
        async with httpx.AsyncClient(transport=transport, base_url="http://service") as web:
            for user in range(len(users), len(users) + count):
                (await web.post(f"/users/{user}")).raise_for_status()
                users.append(user)

    def is_held(id):
        return any(each.state == "open" for each in client.events.get("mail", id).deliveries)

    def has_all_mail():
        return all((tmp_path / f"welcome-{user}.mail").is_file() for user in users)

    with cluster(tmp_path) as nodes, ThreadPoolExecutor(1) as pool:
        urls = ",".join(node.url for node in nodes.values())
        variables = {"CHRONON_URL": urls, "PYTHONPATH": str(EXAMPLE)}
        with Chronon(urls, retry_for=120) as client:
            service["tasks"].client = client
            client.topics.create("mail")
            held_ids = []
            for kills_primary in (False, True, False):
                workers = [start("service", "--concurrency=4", **variables) for _ in range(2)]
                # A write to a pipe blocks, so a worker surely dies with this job.
                held_ids.append(f"welcome-{len(users)}")
                pipe = tmp_path / f"{held_ids[-1]}.mail"
                os.mkfifo(pipe)
                asyncio.run(sign_up(1))
                wait_for(lambda: is_held(held_ids[-1]))
                load = pool.submit(asyncio.run, sign_up(100))
                wait_for(lambda: len(users) % 101 > 20 or len(users) % 101 == 0)
                if kills_primary:
                    nodes[wait_for(lambda: events_primary(nodes["1"].url))].process.kill()
                for worker in workers:
                    worker.kill()
                    worker.wait()
                pipe.unlink()
                load.result()
            start("service", "--concurrency=4", **variables)
            wait_for(has_all_mail)
            wait_for(lambda: client.groups.get("mail", "workers").lag == 0)
            for user in users:
                assert (tmp_path / f"welcome-{user}.mail").read_text() == f"{user}: Welcome"
            for id in held_ids:
                assert client.events.get("mail", id).attempts[0].outcome == "failed"
            assert {f"trial-{user}" for user in users} <= {event.id for event in client.events.list("mail")}
            assert client.groups.get("mail", "workers").dead == 0
