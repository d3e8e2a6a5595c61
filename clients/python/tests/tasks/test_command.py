"""The command `chronon-worker`, as the wheel installs it."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from chronon import Chronon
from servers import WAIT_SECONDS_MAX, cluster, events_primary, wait_for

COMMAND = Path(sys.executable).with_name("chronon-worker")
EXAMPLE = Path(__file__).parents[2] / "example"
APP = """
import multiprocessing, os, pathlib, time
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
    worker.terminate()
    wait_for(lambda: "stopping" in (tmp_path / "worker.log").read_text())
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


def test_a_wrong_target_is_named(start, tmp_path):
    assert start("app.py", TOPIC="t").wait(WAIT_SECONDS_MAX) == 2
    assert "cannot find the module 'app.py'" in (tmp_path / "worker.log").read_text()


def test_the_example_fits_in_60_lines():
    assert sum(len(file.read_text().splitlines()) for file in EXAMPLE.glob("*.py")) <= 60


def test_the_example_loses_no_call_while_a_worker_and_the_primary_are_killed(start, tmp_path):
    def mails():
        return {file.stem for file in tmp_path.glob("call-*.mail")}

    def enqueue(count):
        for _ in range(count):
            id = f"call-{len(ids)}"
            client.publish("mail", {"user": 7, "subject": "Hi"}, id=id, meta={"task": "send"})
            ids.add(id)

    ids = set()
    with cluster(tmp_path) as nodes:
        primary = nodes.pop(wait_for(lambda: events_primary(nodes["1"].url)))
        urls = ",".join(node.url for node in (primary, *nodes.values()))
        with Chronon(urls, retry_for=120) as client:
            variables = {"CHRONON_URL": urls, "PYTHONPATH": str(EXAMPLE)}
            victim = start("service", "--concurrency=4", **variables)
            wait_for(client.topics.list)
            start("service", "--concurrency=4", **variables)
            enqueue(20)
            wait_for(mails)
            victim.kill()
            primary.process.kill()
            enqueue(20)
            wait_for(lambda: mails() == ids)
