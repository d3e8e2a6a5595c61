"""Measures whether many flows, webhook hosts and schedules cost a node more processor time than few.

usage: jobs.py CHRONON flows|idle

flows  Two development nodes each hold 200,000 ready events, in 10 and in 100,000 flows. A worker claims and
       acknowledges half of them, 100 at a time, at both nodes in turn.
idle   One node posts a webhook to each of 1,000 hosts and gets 1,000 yearly schedules. Another does so for 20,000
       hosts and 100,000 schedules. Both then idle at the same time. The hosts are loopback addresses.

Processor time is read from /proc, so this needs Linux.
"""

import contextlib
import http.client
import http.server
import json
import socket
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from launcher import Node
from waiting import until

FLOW_COUNTS = (10, 100_000)
EVENTS = 200_000
PUBLISH_BATCH = 1_000
CLAIM_BATCH = 100
# The numbers of hosts and of schedules.
IDLE_SIZES = ((1_000, 1_000), (20_000, 100_000))
# A partition holds up to 1,000 schedules, and a hash spreads them unevenly.
SCHEDULES_OF_PARTITION = 800
CLIENTS = 32
SETTLE_SECONDS = 70
IDLE_SECONDS = 120

Call = tuple[str, str, object]


class Api:
    """Keeps one connection to a node."""

    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection(node.address("http"), timeout=120)

    def call(self, method: str, path: str, body: object) -> Any:
        self.connection.request(method, f"/v1{path}", json.dumps(body))
        response = self.connection.getresponse()
        text = response.read().decode()
        if response.status >= 300:
            sys.exit(f"{method} {path}: {text}")
        return json.loads(text) if text else None


class Receiver(http.server.ThreadingHTTPServer):
    """Accepts posts to every loopback address, and to no other."""

    request_queue_size = 1024

    def __init__(self) -> None:
        self.hosts: set[str] = set()
        hosts = self.hosts

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                hosts.add(self.connection.getsockname()[0])
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("", 0), Handler)

    def server_bind(self) -> None:
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        super().server_bind()


@contextlib.contextmanager
def running(binary: str, *flags: str) -> Iterator[Node]:
    with Node(binary, *flags) as node:
        node.start()
        node.wait_ready()
        yield node


def processor_ms(node: Node) -> float:
    threads = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e6


def call_all(node: Node, calls: Iterable[Call]) -> None:
    listed = list(calls)

    def call_share(first: int) -> None:
        api = Api(node)
        for call in listed[first::CLIENTS]:
            api.call(*call)

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(call_share, range(CLIENTS)))


def fill_flows(node: Node, flows: int) -> None:
    api = Api(node)
    api.call("PUT", "/topics/t", {"partitions": 1})
    api.call("PUT", "/topics/t/groups/g", {})
    for first in range(0, EVENTS, PUBLISH_BATCH):
        events = [{"id": str(n), "flow": f"flow-{n % flows}"} for n in range(first, first + PUBLISH_BATCH)]
        api.call("POST", "/topics/t/batch", {"events": events})


def work_once(api: Api) -> None:
    deliveries = api.call("POST", "/topics/t/groups/g/claim", {"count": CLAIM_BATCH, "worker": "w"})[
        "deliveries"
    ]
    assert len(deliveries) == CLAIM_BATCH, len(deliveries)
    acks = [{"delivery_id": delivery["delivery_id"], "action": "ack"} for delivery in deliveries]
    results = api.call("POST", "/settlements", {"settlements": acks})["results"]
    assert not any(result.get("problem") for result in results), results


def measure_flows(binary: str) -> None:
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(running(binary)) for _ in FLOW_COUNTS]
        for node, flows in zip(nodes, FLOW_COUNTS, strict=True):
            fill_flows(node, flows)
        clients = [Api(node) for node in nodes]
        before = [processor_ms(node) for node in nodes]
        deliveries = EVENTS // 2
        for _ in range(deliveries // CLAIM_BATCH):
            for api in clients:
                work_once(api)
        used = [processor_ms(node) - ms for node, ms in zip(nodes, before, strict=True)]
    for flows, ms in zip(FLOW_COUNTS, used, strict=True):
        print(f"{flows:>7} flows: {1000 * ms / deliveries:.1f} µs a delivery")
    print(f"ratio: {used[1] / used[0]:.2f}")


def fill_idle(node: Node, hosts: int, schedules: int) -> None:
    api = Api(node)
    api.call("PUT", "/topics/webhook.tenant.shop/endpoints/origin", {"target": "origin:public"})
    api.call("PUT", "/topics/t", {"partitions": -(-schedules // SCHEDULES_OF_PARTITION)})
    with Receiver() as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        urls = (f"http://127.22.{n // 250}.{n % 250 + 1}:{receiver.server_port}/" for n in range(hosts))
        call_all(node, (("POST", "/webhooks", {"url": url, "tenant": "shop"}) for url in urls))
        until(lambda: len(receiver.hosts) == hosts, "every host has its webhook", 600)
        receiver.shutdown()
    yearly = {"every": "365d", "start": time.strftime("%Y-%m-%d", time.gmtime(time.time() + 30 * 86_400))}
    call_all(node, (("PUT", f"/topics/t/schedules/s{n}", yearly) for n in range(schedules)))


def measure_idle(binary: str) -> None:
    with contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(running(binary, "--webhook-public-networks=127.22.0.0/16"))
            for _ in IDLE_SIZES
        ]
        for node, (hosts, schedules) in zip(nodes, IDLE_SIZES, strict=True):
            start = time.monotonic()
            fill_idle(node, hosts, schedules)
            print(
                f"{hosts} hosts and {schedules} schedules took {time.monotonic() - start:.0f} s", flush=True
            )
        time.sleep(SETTLE_SECONDS)
        before = [processor_ms(node) for node in nodes]
        time.sleep(IDLE_SECONDS)
        used = [processor_ms(node) - ms for node, ms in zip(nodes, before, strict=True)]
    for (hosts, schedules), ms in zip(IDLE_SIZES, used, strict=True):
        print(f"{hosts:>6} hosts and {schedules:>6} schedules: {ms:.0f} ms in {IDLE_SECONDS} s")
    print(f"ratio: {used[1] / used[0]:.2f}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [binary, "flows"]:
            measure_flows(binary)
        case [binary, "idle"]:
            measure_idle(binary)
        case _:
            sys.exit(__doc__)
