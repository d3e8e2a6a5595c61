#!/usr/bin/env python3
"""Measures publishes to Chronon, NATS JetStream and Redis Streams on this machine.

Every server runs on loopback ports that are chosen here, with its data in a temporary directory.
The systems take turns in each round, and the table has the medians. See docs/reference/benchmarks.md.
"""

import argparse
import csv
import json
import re
import resource
import socket
import statistics
import sys
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from ports import HOST, reserve_port
from servers import TIMEOUT_S, Failure, positive, redis_command, require, retry, run, scratch, server

PAYLOAD = "7" * 256
# The events in flight in `chronon bench publish`: single publishes, and 16 batches of 100.
WINDOWS = (256, 1600)
REDIS_CONNECTIONS = 16
# A load generator that uses more of a core than this may be the bottleneck.
CLIENT_CPU_MAX = 0.5


@dataclass(frozen=True)
class Row:
    system: str
    in_flight: int
    per_second: float
    p99_ms: float
    # The load generator's processor time divided by the elapsed time, if it was measured.
    client_cpu: float | None


@dataclass(frozen=True)
class Options:
    seconds: int
    dir: Path


class Nats:
    """A connection that speaks the NATS text protocol."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.rest = b""
        self.socket.sendall(b'CONNECT {"verbose":false}\r\nSUB reply 1\r\n')

    def close(self) -> None:
        self.socket.close()

    def read_lines(self) -> bytes:
        """Returns the complete lines that have arrived."""
        data = self.socket.recv(1 << 20)
        if not data:
            raise Failure("NATS closed the connection")
        lines, newline, self.rest = (self.rest + data).rpartition(b"\n")
        if b"PING\r" in lines:
            self.socket.sendall(b"PONG\r\n")
        if b"-ERR" in lines or b'"error"' in lines:
            raise Failure(f"NATS refused a request: {lines[-300:]!r}")
        return lines + newline

    def request(self, subject: str, body: str) -> Any:
        self.socket.sendall(f"PUB {subject} reply {len(body)}\r\n{body}\r\n".encode())
        while not (answer := re.search(rb"^\{.*", self.read_lines(), re.MULTILINE)):
            pass
        return json.loads(answer[0])

    def publish(self, window: int, seconds: float) -> tuple[int, float]:
        """Keeps `window` publishes in flight, then drains them. Returns their count and p99 in ms.

        The work in Python is per read and not per message. A stream answers in order, so it is
        enough to count the acknowledgements.
        """
        message = f"PUB bench reply {len(PAYLOAD)}\r\n{PAYLOAD}\r\n".encode()
        sent_at: deque[tuple[float, int]] = deque()
        latencies: list[tuple[float, int]] = []
        free, deadline = window, time.monotonic() + seconds
        while (now := time.monotonic()) < deadline or sent_at:
            if free and now < deadline:
                sent_at.append((now, free))
                self.socket.sendall(message * free)
            free = left = self.read_lines().count(b'"seq"')
            now = time.monotonic()
            while left:
                since, count = sent_at.popleft()
                if count > left:
                    sent_at.appendleft((since, count - left))
                    count = left
                latencies.append((now - since, count))
                left -= count
        total = sum(count for _, count in latencies)
        latencies.sort()
        slower = 0
        while slower + latencies[-1][1] <= total // 100:
            slower += latencies.pop()[1]
        return total, latencies[-1][0] * 1000


def nats(program: str, syncs: bool, options: Options) -> Iterator[Row]:
    """Measures one stream with three replicas. The client is connected to its leader."""
    system = f"NATS {nats_version(program)}, 3 replicas, {'sync_interval always' if syncs else 'no fsync'}"
    for window in WINDOWS:
        with nats_cluster(program, syncs, options.dir) as ports:
            leader = retry("the NATS stream", partial(nats_leader, ports))
            with closing(Nats(ports[leader])) as client:
                warm_up, _ = client.publish(1, 0.2)
                began, cpu = time.monotonic(), time.process_time()
                count, p99_ms = client.publish(window, options.seconds)
                took, cpu = time.monotonic() - began, time.process_time() - cpu
                stored = client.request("$JS.API.STREAM.INFO.bench", "")["state"]["messages"]
        if stored != warm_up + count:
            raise Failure(f"NATS acknowledged {warm_up + count} messages and stored {stored}")
        yield Row(system, window, count / took, p99_ms, cpu / took)


@contextmanager
def nats_cluster(program: str, syncs: bool, parent: Path) -> Iterator[list[int]]:
    """Runs three servers, and yields their client ports. A server's name is its index."""
    with scratch(parent) as folder, ExitStack() as servers:
        ports = [reserve_port() for _ in range(6)]
        routes = ", ".join(f'"nats://{HOST}:{port}"' for port in ports[3:])
        sync = ", sync_interval: always" if syncs else ""
        for index in range(3):
            config = folder / f"{index}.conf"
            config.write_text(
                f'server_name: "{index}"\nlisten: "{HOST}:{ports[index]}"\n'
                f"jetstream {{ store_dir: {json.dumps(str(folder / str(index)))}{sync} }}\n"
                f'cluster {{ name: bench, listen: "{HOST}:{ports[3 + index]}", routes: [{routes}] }}\n'
            )
            servers.enter_context(server([program, "-c", str(config)], folder / f"{index}.log"))
        yield ports[:3]


def nats_leader(ports: Sequence[int]) -> int:
    """Creates the stream, and returns its leader once both other replicas are current."""
    stream = {"name": "bench", "subjects": ["bench"], "storage": "file", "num_replicas": 3}
    with closing(Nats(ports[0])) as client:
        # JetStream does not answer before it has a leader.
        client.socket.settimeout(2)
        client.request("$JS.API.STREAM.CREATE.bench", json.dumps(stream))
        cluster = client.request("$JS.API.STREAM.INFO.bench", "").get("cluster", {})
    if "leader" not in cluster or [peer["current"] for peer in cluster.get("replicas", [])] != [True, True]:
        raise Failure(f"its replicas are {cluster}")
    return int(cluster["leader"])


def nats_version(program: str) -> str:
    return run([program, "--version"]).split()[-1].removeprefix("v")


def redis(options: Options) -> Iterator[Row]:
    """Measures XADD on one server, with redis-benchmark as the client."""
    version = run(["redis-server", "--version"]).split()[2].removeprefix("v=")
    system = f"Redis {version}, 1 node, appendfsync always"
    for window in WINDOWS:
        with scratch(options.dir) as folder:
            port = reserve_port()
            with server(redis_command(port, folder), folder / "log"):
                retry("Redis", partial(redis_length, port))
                # redis-benchmark takes a count and no duration, so a short run estimates the rate.
                warm_up = 20 * window
                rate = redis_benchmark(system, port, window, warm_up).per_second
                count = max(1, round(rate * options.seconds / window)) * window
                row = redis_benchmark(system, port, window, count)
                if (stored := redis_length(port)) < warm_up + count:
                    raise Failure(f"Redis was sent {warm_up + count} entries and stored {stored}")
        yield row


def redis_benchmark(system: str, port: int, window: int, count: int) -> Row:
    command = ["redis-benchmark", "-h", HOST, "-p", str(port), "--csv", "-n", str(count)]
    command += ["-c", str(REDIS_CONNECTIONS), "-P", str(window // REDIS_CONNECTIONS)]
    began, cpu = time.monotonic(), children_cpu_s()
    output = run([*command, "XADD", "bench", "*", "payload", PAYLOAD])
    share = (children_cpu_s() - cpu) / (time.monotonic() - began)
    [result] = csv.DictReader(output.splitlines())
    return Row(system, window, float(result["rps"]), float(result["p99_latency_ms"]), share)


def redis_length(port: int) -> int:
    return int(run(["redis-cli", "-e", "-h", HOST, "-p", str(port), "XLEN", "bench"]))


def chronon(program: Path, baseline: Path | None, options: Options) -> Iterator[Row]:
    """Takes the rows for publishes from `chronon bench publish`, which has its own client."""
    command = [str(program.resolve()), "-o", "json", "bench", "publish"]
    command += ["--seconds", str(options.seconds), "--dir", str(options.dir)]
    command += ["--baseline", str(baseline.resolve())] if baseline else []
    single, batched = WINDOWS
    labels = {
        f"yardstick, {single} in flight": ("Baseline", single),
        f"published one by one, {single} in flight": ("Chronon, 3 nodes, one by one", single),
        "published in batches of 100, 16 in flight": ("Chronon, 3 nodes, batches", batched),
        "the same batches to one partition": ("Chronon, 3 nodes, batches to one partition", batched),
    }
    report = json.loads(run(command))
    if report["machine"]["spoiled"]:
        print("warning: the disk is busy or slow, so this round is unreliable", file=sys.stderr)
    for row in report["rows"]:
        if row["what"] in labels:
            system, window = labels[row["what"]]
            yield Row(system, window, row["figure"]["per_second"], row["figure"]["p99_ms"], None)


def children_cpu_s() -> float:
    """Returns the processor time of the children that have ended, which excludes running servers."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def medians(rows: list[Row]) -> Iterator[Row]:
    rounds: defaultdict[tuple[str, int], list[Row]] = defaultdict(list)
    for row in rows:
        rounds[row.system, row.in_flight].append(row)
    for (system, in_flight), same in rounds.items():
        shares = [row.client_cpu for row in same if row.client_cpu is not None]
        per_second = statistics.median(row.per_second for row in same)
        p99_ms = statistics.median(row.p99_ms for row in same)
        yield Row(system, in_flight, per_second, p99_ms, statistics.median(shares) if shares else None)


def print_table(rows: list[Row]) -> None:
    width = max(len(row.system) for row in rows)
    print(f"{'':{width}}  in flight  events/s    p99 ms  client CPU")
    for row in rows:
        share = "-" if row.client_cpu is None else f"{row.client_cpu:.0%}"
        note = "  the client may be the limit" if (row.client_cpu or 0) > CLIENT_CPU_MAX else ""
        figures = f"{row.in_flight:9}  {row.per_second:8.0f}  {row.p99_ms:8.2f}  {share:>10}"
        print(f"{row.system:{width}}  {figures}{note}")


def main() -> None:
    systems = ["chronon", "nats", "nats-sync", "redis"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronon", type=Path, help="a release build of chronon")
    parser.add_argument("--seconds", type=positive, default=5, help="the time for each row (default: 5)")
    parser.add_argument("--rounds", type=positive, default=3, help="the number of rounds (default: 3)")
    parser.add_argument("--dir", type=Path, default=Path(), help="a directory on the disk to measure")
    parser.add_argument("--baseline", type=Path, help="a program for `chronon bench publish --baseline`")
    parser.add_argument("--nats-server", default="nats-server", metavar="PATH", help="the NATS program")
    parser.add_argument("--only", nargs="+", choices=systems, default=systems, help="the systems to measure")
    parser.add_argument("--json", action="store_true", help="print the medians and all rounds as JSON")
    args = parser.parse_args()
    options = Options(args.seconds, args.dir)
    turns: dict[str, Callable[[], Iterator[Row]]] = {
        "chronon": lambda: chronon(args.chronon, args.baseline, options),
        "nats": lambda: nats(args.nats_server, False, options),
        "nats-sync": lambda: nats(args.nats_server, True, options),
        "redis": lambda: redis(options),
    }
    if "redis" in args.only:
        require("redis-server", "redis-server")
    if {"nats", "nats-sync"} & set(args.only):
        args.nats_server = require(args.nats_server, "nats-server")
        version = nats_version(args.nats_server)
        if "nats-sync" in args.only and [int(part) for part in version.split(".")[:2]] < [2, 10]:
            raise Failure(
                f"NATS {version} has no sync_interval; give --nats-server with 2.10 or later, "
                "as in Debian 13, or leave nats-sync out with --only"
            )
    rows: list[Row] = []
    for number in range(1, args.rounds + 1):
        for system in args.only:
            print(f"round {number}: measuring {system} ...", file=sys.stderr)
            rows += turns[system]()
    if args.json:
        print(json.dumps({"medians": list(medians(rows)), "rounds": rows}, default=asdict))
    else:
        print_table(list(medians(rows)))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"error: {failure}")
