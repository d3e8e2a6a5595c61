"""Schedules webhooks on three nodes from a Flask application under `gunicorn --preload`.

The receiver rejects one in twenty, at every attempt. All the others must arrive on time. Run this with a
Python that has requirements.txt; the client is taken from the source tree.
"""

import argparse
import json
import multiprocessing
import socket
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import httpx

HERE = Path(__file__).resolve().parent
CLIENT = HERE.parents[1] / "clients" / "python"
sys.path.insert(0, str(CLIENT / "tests"))
sys.path.append(str(HERE.parent / "support"))

import suite
from children import spawn
from launcher import ENVIRONMENT, cluster
from servers import WAIT_SECONDS_MAX, Receiver
from waiting import slowdown

WORKERS = 4
REJECT_EVERY = 20
COUNT_MIN = 100
COUNT_MAX = 1_000_000
# An open circuit holds deliveries for at least a second.
DELAY_SECONDS_MAX = 0.9


@dataclass(frozen=True)
class Scheduled:
    id: str
    status: str
    worker: int


@dataclass(frozen=True)
class Post:
    event_id: str
    delivery_key: str
    delay: float
    """The seconds from the due time to the arrival."""


class PickyReceiver(Receiver):
    def __init__(self) -> None:
        super().__init__()
        self.posts: dict[int, list[Post]] = {}

    def answer(self, request: SimpleNamespace) -> tuple[int, dict[str, str], bytes]:
        order = json.loads(request.body)["order"]
        delay = time.time() - int(request.headers["chronon-due"]) / 1000
        post = Post(request.headers["chronon-message-id"], request.headers["webhook-id"], delay)
        self.posts.setdefault(order, []).append(post)
        if not is_rejected(order):
            return 204, {}, b""
        # Receivers reject an event both by validating it and by crashing on it.
        return (422 if order // REJECT_EVERY % 2 else 500), {}, b""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("count", type=int, nargs="?", default=10_000)
    parser.add_argument(
        "--delay-max", type=float, help="the seconds that a webhook may be late (0.9 on an idle machine)"
    )
    arguments = parser.parse_args()
    if not COUNT_MIN <= arguments.count <= COUNT_MAX:
        parser.error(f"the count {arguments.count} is not between {COUNT_MIN} and {COUNT_MAX}")
    suite.single(run, arguments.binary.resolve(), arguments.count, arguments.delay_max)


def run(binary: Path, count: int, delay_max: float | None) -> None:
    # The load is read before this test adds its own.
    delay_max = DELAY_SECONDS_MAX * slowdown() if delay_max is None else delay_max
    with (
        PickyReceiver() as receiver,
        cluster(binary, 3, "--http-api", f"--webhooks={receiver.url}/") as nodes,
    ):
        # In this process, the customers would starve the receiver of the interpreter lock, and posts would
        # wait for seconds in its accept queue.
        with (
            gunicorn([f"http://{node.address('http')}" for node in nodes], receiver.url) as url,
            ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as customers,
        ):
            scheduled = customers.submit(schedule, url, count).result()
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while len(receiver.posts) < count and time.monotonic() < deadline:
            time.sleep(0.1)
    judge(scheduled, receiver.posts, delay_max)


@contextmanager
def gunicorn(node_urls: list[str], receiver_url: str) -> Iterator[str]:
    """Runs the application, and yields its URL."""
    env = ENVIRONMENT | {
        "CHRONON_URL": ",".join(node_urls),
        "RECEIVER_URL": f"{receiver_url}/remind",
        "PYTHONPATH": str(CLIENT / "src"),
    }
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-B", "-m", "gunicorn", "shop:app", "--preload", f"--workers={WORKERS}"]
        command += [f"--bind=fd://{listener.fileno()}", "--log-level=warning", "--no-control-socket"]
        with spawn(command, cwd=HERE, env=env, pass_fds=[listener.fileno()]) as process:
            try:
                yield f"http://127.0.0.1:{listener.getsockname()[1]}"
            finally:
                process.terminate()


def schedule(url: str, count: int) -> list[Scheduled]:
    def place(order: int) -> Scheduled:
        return Scheduled(**http.post(f"{url}/orders/{order}").raise_for_status().json())

    began = time.monotonic()
    with (
        httpx.Client(timeout=WAIT_SECONDS_MAX, trust_env=False) as http,
        ThreadPoolExecutor(2 * WORKERS) as pool,
    ):
        scheduled = list(pool.map(place, range(count)))
    print(f"scheduled {count} webhooks in {time.monotonic() - began:.1f} s")
    return scheduled


def judge(scheduled: list[Scheduled], posts: dict[int, list[Post]], delay_max: float) -> None:
    delays = sorted(attempts[0].delay for order, attempts in posts.items() if not is_rejected(order))
    rejections = [len(attempts) for order, attempts in posts.items() if is_rejected(order)]
    print(f"{len(delays)} arrived; {len(rejections)} were rejected, in {sum(rejections)} posts")
    assert delays, "no webhook has arrived"
    for label, share in (("median", 0.5), ("99th percentile", 0.99), ("longest", 1)):
        print(f"delay after the due time, {label}: {delays[round(share * (len(delays) - 1))]:.3f} s")

    assert {each.status for each in scheduled} == {"accepted"}
    assert len({each.worker for each in scheduled}) == WORKERS, "a worker was idle or was replaced"
    assert len(posts) == len(scheduled), f"{len(scheduled) - len(posts)} webhooks were never posted"
    for order, attempts in posts.items():
        assert {post.event_id for post in attempts} == {scheduled[order].id}, (
            f"order {order}: another's receipt"
        )
        assert len({post.delivery_key for post in attempts}) == 1, f"order {order}: several delivery keys"
    assert len({attempts[0].delivery_key for attempts in posts.values()}) == len(posts), "a key was repeated"
    assert delays[-1] <= delay_max, f"a webhook was held up for more than {delay_max} s"


def is_rejected(order: int) -> bool:
    return order % REJECT_EVERY == 0


if __name__ == "__main__":
    main()
