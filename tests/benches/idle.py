"""Compares the processor time and the flushes of idle clusters with 10 and with 1,000 partitions.

usage: idle.py CHRONON [SECONDS]

Two clusters of three nodes run at the same time on free loopback ports, so that other load affects both
alike. Each has one topic with a consumer group and 2,000 events that are due in a day. No client is
connected while they are measured. Processor time is read from /proc, so this needs Linux.
"""

import contextlib
import http.client
import json
import re
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from launcher import cluster

SIZES = (10, 1_000)
START_SECONDS_MAX = 60
# Within a minute of the last write, each node records its peers' flush numbers in its manifest.
SETTLE_SECONDS = 70


def request(port: int, method: str, path: str, body: object = None) -> str:
    """Repeats a request until it succeeds."""
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            try:
                connection.request(method, path, None if body is None else json.dumps(body))
                response = connection.getresponse()
                text = response.read().decode()
                if response.status < 300:
                    return text
            except OSError as error:
                text = str(error)
        if time.monotonic() > deadline:
            sys.exit(f"{method} {path}: {text}")
        time.sleep(0.2)


def start(stack: contextlib.ExitStack, binary: str, partitions: int) -> list[tuple[int, int]]:
    """Starts and fills a cluster. Returns the process id and the HTTP port of each node."""
    started = stack.enter_context(cluster(binary, 3, "--http-api"))
    nodes = [(node.process.pid, node.ports["http"]) for node in started]
    port = nodes[0][1]
    request(port, "PUT", "/v1/topics/t", {"partitions": partitions})
    request(port, "PUT", "/v1/topics/t/groups/g", {})
    for batch in range(10):
        events = [{"id": f"{batch}-{number}", "in": "24h"} for number in range(200)]
        request(port, "POST", "/v1/topics/t/batch", {"events": events})
    return nodes


def processor_ms(nodes: list[tuple[int, int]]) -> float:
    threads = [path for pid, _ in nodes for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e6


def flushes(nodes: list[tuple[int, int]]) -> int:
    metrics = "".join(request(port, "GET", "/metrics") for _, port in nodes)
    counts = re.findall(r"^chronon_flush_seconds_count (\d+)", metrics, re.MULTILINE)
    assert len(counts) == len(nodes), "a node does not export its flushes"
    return sum(map(int, counts))


def main(binary: str, seconds: int) -> None:
    with contextlib.ExitStack() as stack:
        clusters = [start(stack, binary, size) for size in SIZES]
        time.sleep(SETTLE_SECONDS)
        before = [(flushes(nodes), processor_ms(nodes)) for nodes in clusters]
        time.sleep(seconds)
        used = [processor_ms(nodes) - ms for nodes, (_, ms) in zip(clusters, before, strict=True)]
        for size, nodes, ms, (count, _) in zip(SIZES, clusters, used, before, strict=True):
            print(f"{size:>5} partitions: {ms:.0f} ms and {flushes(nodes) - count} flushes in {seconds} s")
        print(f"ratio: {used[1] / used[0]:.2f}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [binary]:
            main(binary, 120)
        case [binary, seconds] if seconds.isdecimal() and int(seconds) > 0:
            main(binary, int(seconds))
        case _:
            sys.exit(__doc__)
