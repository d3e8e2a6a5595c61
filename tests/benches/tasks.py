#!/usr/bin/env python3
"""Compares the empty jobs a second of Chronon's task workers with those of Celery and BullMQ on Redis.

Each system has one server that syncs every step before its reply, and one worker that holds up to
--concurrency jobs and acknowledges each after it has run. The jobs are stored before the worker starts, and the
server counts those that are left. The packages are installed under target/. See docs/reference/benchmarks.md.
"""

import argparse
import json
import os
import socket
import statistics
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/support"))

from children import spawn
from launcher import Node, peers_flag
from ports import HOST, reserve_port
from servers import TIMEOUT_S, Failure, positive, redis_command, require, retry, run, scratch, server

WORK = ROOT / "target/tasks-bench"
PYTHON_PACKAGES = ["celery[redis]==5.7.0"]
NPM_PACKAGES = ["bullmq@6.9.0", "ioredis@6.2.0"]
POLL_S = 0.02

# Each program is a worker's module. Run with a number, it stores that many jobs instead.
PROGRAMS = {
    "chronon_jobs.py": """
import sys
from chronon import NewEvent, Tasks

tasks = Tasks("bench")
tasks.task(name="empty")(lambda: None)

if __name__ == "__main__":
    tasks.drain()
    tasks.client.publish_batch("bench", [NewEvent({}, meta={"task": "empty"})] * int(sys.argv[1]))
""",
    "chronon-jobs.mjs": """
import { Tasks } from "chronon-client";

export const tasks = new Tasks("bench");
tasks.task("empty", () => {});

if (process.argv[1].endsWith("chronon-jobs.mjs")) {
  await tasks.drain();
  await tasks.client.publishBatch("bench", Array(Number(process.argv[2])).fill({ payload: {}, meta: { task: "empty" } }));
}
""",
    "celery_jobs.py": """
import os, sys
from celery import Celery

app = Celery(broker=f"redis://{os.environ['REDIS_HOST']}:{os.environ['REDIS_PORT']}")
app.conf.update(task_acks_late=True, task_ignore_result=True)

@app.task(name="empty")
def empty():
    pass

if __name__ == "__main__":
    for _ in range(int(sys.argv[1])):
        empty.delay()
""",
    "bullmq-jobs.mjs": """
import { Queue, Worker } from "bullmq";

const connection = { host: process.env.REDIS_HOST, port: Number(process.env.REDIS_PORT) };
if (process.argv[2] === "--concurrency") {
  new Worker("bench", async () => {}, { connection, concurrency: Number(process.argv[3]) });
} else {
  const queue = new Queue("bench", { connection });
  for (let left = Number(process.argv[2]); left > 0; left -= 1000) {
    await queue.addBulk(Array(Math.min(left, 1000)).fill({ name: "empty", data: {} }));
  }
  await queue.close();
}
""",
}
CELERY_LEFT = "return redis.call('LLEN', 'celery') + redis.call('HLEN', 'unacked')"
BULLMQ_LEFT = "return redis.call('LLEN', 'bull:bench:wait') + redis.call('LLEN', 'bull:bench:active')"


@dataclass(frozen=True)
class Store:
    """A running server."""

    variables: dict[str, str]
    count_left: Callable[[], int]
    folder: Path


@dataclass(frozen=True)
class System:
    store: Callable[[], AbstractContextManager[Store]]
    producer: list[str]
    worker: list[str]


@contextmanager
def chronon(program: Path, parent: Path) -> Iterator[Store]:
    with scratch(parent) as folder, Node(program.resolve(), id=1, folder=folder) as node:
        node.format("--voters=1")
        node.flags = (peers_flag([(1, node)]), "--http-api")
        node.start()
        node.wait_ready()
        url = f"http://{node.address('http')}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def count_left() -> int:
            with opener.open(f"{url}/v1/topics/bench/groups/workers", timeout=TIMEOUT_S) as answer:
                group = json.load(answer)
            if group["resting"] or group["dead"]:
                raise Failure("jobs have failed on Chronon")
            return int(group["lag"])

        yield Store({"CHRONON_URL": url, "CHRONON_TOKEN": ""}, count_left, folder)


@contextmanager
def redis(script: str, parent: Path) -> Iterator[Store]:
    port = reserve_port()

    def count_left() -> int:
        with (
            socket.create_connection((HOST, port), TIMEOUT_S) as connection,
            connection.makefile() as replies,
        ):
            connection.sendall(f'EVAL "{script}" 0\r\n'.encode())
            reply = replies.readline()
        if not reply.startswith(":"):
            raise Failure(f"Redis has replied {reply!r}")
        return int(reply[1:])

    with scratch(parent) as folder, server(redis_command(port, folder), folder / "redis.log"):
        retry("Redis", count_left)
        yield Store({"REDIS_HOST": HOST, "REDIS_PORT": str(port)}, count_left, folder)


def measure(system: System, jobs: int) -> float:
    """Returns the jobs a second from the first finished job to the last, which leaves out the worker's start."""
    with system.store() as store:
        environment = os.environ | store.variables
        run([*system.producer, str(jobs)], cwd=WORK, env=environment)
        if (stored := store.count_left()) != jobs:
            raise Failure(f"the server holds {stored} jobs instead of {jobs}")
        log = store.folder / "worker.log"
        with (
            log.open("w") as output,
            spawn(system.worker, cwd=WORK, env=environment, stdout=output, stderr=output) as worker,
        ):
            try:
                left = wait_below(store, jobs)
                began = time.monotonic()
                if left < jobs // 2:
                    raise Failure("half of the jobs were done before the first count; raise --jobs")
                wait_below(store, 1)
                return left / (time.monotonic() - began)
            except Failure:
                print(*log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
                raise
            finally:
                # Celery ends its children only in a clean stop.
                worker.terminate()


def wait_below(store: Store, bound: int) -> int:
    """Returns the first count below the bound."""
    lowest = store.count_left()
    deadline = time.monotonic() + TIMEOUT_S
    while lowest >= bound:
        time.sleep(POLL_S)
        if (left := store.count_left()) < lowest:
            lowest = left
            deadline = time.monotonic() + TIMEOUT_S
        elif time.monotonic() > deadline:
            raise Failure(f"the worker has finished none of {left} jobs for {TIMEOUT_S} s")
    return lowest


def install() -> None:
    """Installs the peers, and the clients as `clients/check` packs them."""
    check = str(ROOT / "clients/check")
    try:
        packages = run([check, "--list"]).split()
    except Failure:
        run([check, "--prepare"])
        packages = run([check, "--list"]).split()
    [wheel] = [path for path in packages if path.endswith(".whl")]
    [archive] = [path for path in packages if path.endswith(".tgz")]
    pip = [str(WORK / "venv/bin/pip"), "install", "-q"]
    if not (WORK / "venv").exists():
        run([sys.executable, "-m", "venv", str(WORK / "venv")])
    run([*pip, *PYTHON_PACKAGES, wheel])
    run([*pip, "--force-reinstall", "--no-deps", wheel])
    (WORK / "package.json").write_text("{}")
    run(["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", *NPM_PACKAGES, archive], cwd=WORK)
    for name, source in PROGRAMS.items():
        (WORK / name).write_text(source)


def systems_of(program: Path, parent: Path, concurrency: int) -> dict[str, System]:
    python = str(WORK / "venv/bin/python")
    limit = ["--concurrency", str(concurrency)]

    def celery(pool: str, processes: int) -> System:
        worker = [python, "-m", "celery", "-A", "celery_jobs", "worker", "--loglevel=WARNING"]
        worker += ["--without-gossip", "--without-mingle", "--without-heartbeat", f"--pool={pool}"]
        worker += [f"--concurrency={processes}", f"--prefetch-multiplier={max(1, concurrency // processes)}"]
        return System(partial(redis, CELERY_LEFT, parent), [python, "celery_jobs.py"], worker)

    return {
        "python": System(
            partial(chronon, program, parent),
            [python, "chronon_jobs.py"],
            [str(WORK / "venv/bin/chronon-worker"), "chronon_jobs", *limit],
        ),
        "celery-solo": celery("solo", 1),
        "celery-prefork": celery("prefork", os.cpu_count() or 1),
        "typescript": System(
            partial(chronon, program, parent),
            ["node", "chronon-jobs.mjs"],
            [str(WORK / "node_modules/.bin/chronon-worker"), "chronon-jobs.mjs", *limit],
        ),
        "bullmq": System(
            partial(redis, BULLMQ_LEFT, parent),
            ["node", "bullmq-jobs.mjs"],
            ["node", "bullmq-jobs.mjs", *limit],
        ),
    }


def main() -> None:
    names = ["python", "celery-solo", "celery-prefork", "typescript", "bullmq"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronon", type=Path, help="a release build of chronon")
    parser.add_argument("--jobs", type=positive, default=20_000, help="default: 20000")
    parser.add_argument("--concurrency", type=positive, default=100, help="default: 100")
    parser.add_argument("--rounds", type=positive, default=3, help="the number of rounds (default: 3)")
    parser.add_argument("--dir", type=Path, default=Path(), help="a directory on the disk to measure")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="the workers to measure")
    args = parser.parse_args()
    require("redis-server", "redis-server")
    require("npm", "npm")
    install()
    systems = systems_of(args.chronon, args.dir, args.concurrency)
    rates: dict[str, list[float]] = {name: [] for name in args.only}
    for number in range(1, args.rounds + 1):
        for name, rounds in rates.items():
            print(f"round {number}: measuring {name} ...", file=sys.stderr)
            rounds.append(measure(systems[name], args.jobs))
    medians = {name: statistics.median(rounds) for name, rounds in rates.items()}
    print(f"{'jobs/s':16}{'median':>10}{'lowest':>10}{'highest':>10}")
    for name, rounds in rates.items():
        print(f"{name:16}{medians[name]:10.0f}{min(rounds):10.0f}{max(rounds):10.0f}")
    for name, peer in [("python", "celery-solo"), ("python", "celery-prefork"), ("typescript", "bullmq")]:
        if name in medians and peer in medians:
            print(f"{name} / {peer}: {medians[name] / medians[peer]:.2f}")


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"error: {failure}")
