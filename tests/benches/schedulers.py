#!/usr/bin/env python3
"""Schedules and delivers events with one node of Chronon, a Redis sorted set and a PostgreSQL table.

Each system stores the events in batches, with random due times. Workers then lease the earliest events,
receive their payloads and acknowledge them. Every step is synced before its reply.
See docs/reference/benchmarks.md.
"""

import argparse
import json
import os
import random
import shutil
import socket
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from ports import HOST, reserve_port
from servers import TIMEOUT_S, Failure, positive, redis_command, require, retry, run, scratch, server

PAYLOAD = b"7" * 256
BATCH = 1000
WORKERS = 4
# The number of distinct due times, as in `chronon bench schedule`.
DUE_TIMES = 1000
ID_FORMAT = b"bench-%08d"

REDIS_LEASE = b"""
local ids = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'LIMIT', 0, ARGV[2])
redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #ids - 1)
local leases = {}
for at, id in ipairs(ids) do leases[2 * at - 1] = ARGV[1]; leases[2 * at] = id end
redis.call('ZADD', KEYS[2], unpack(leases))
return ids
"""

SQL_TABLE = """
CREATE SEQUENCE numbers CACHE 1000;
CREATE TABLE events (id text COLLATE "C" PRIMARY KEY, due bigint NOT NULL, payload text NOT NULL);
CREATE INDEX ON events (due);
"""
# The server makes the rows itself, which spares it their transfer.
SQL_SCHEDULE = f"""
INSERT INTO events SELECT 'bench-' || nextval('numbers'), floor(random() * {DUE_TIMES}), '{PAYLOAD.decode()}'
FROM generate_series(1, {BATCH}) ON CONFLICT DO NOTHING;
"""
SQL_DELIVER = f"""
WITH leased AS (
  UPDATE events SET due = due + 30000 WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM events WHERE due < {DUE_TIMES} ORDER BY due LIMIT {BATCH} FOR UPDATE SKIP LOCKED))
  RETURNING id, payload)
SELECT array_agg(id) AS ids, string_agg(payload, '') AS payloads FROM leased \\gset
DELETE FROM events WHERE id = ANY (:ids);
"""


@dataclass(frozen=True)
class Seconds:
    scheduling: float
    delivery: float


def chronon(program: Path, events: int, parent: Path) -> Seconds:
    command = [str(program.resolve()), "-o", "json", "bench", "schedule", "--dir", str(parent)]
    report = json.loads(run([*command, "--events", str(events), "--lead", f"{25 + events // 100_000}s"]))
    return Seconds(events / report["scheduled_per_second"], events / report["delivered_per_second"])


def redis(events: int, parent: Path) -> Seconds:
    port = reserve_port()
    client = ["redis-cli", "-e", "-h", HOST, "-p", str(port)]
    with scratch(parent) as folder, server(redis_command(port, folder), folder / "log"):
        retry("Redis", partial(run, [*client, "PING"]))
        batches = [redis_batch(first) for first in range(0, events, BATCH)]
        scheduling = in_workers(lambda worker: redis_schedule(port, batches[worker::WORKERS]))
        expect("Redis", run([*client, "ZCARD", "due"]), events)
        delivery = in_workers(lambda _: redis_deliver(port, len(batches) // WORKERS))
        expect("Redis", run([*client, "HLEN", "payloads"]), 0)
    return Seconds(scheduling, delivery)


def redis_batch(first: int) -> bytes:
    draw = random.Random(first)
    ids = [ID_FORMAT % number for number in range(first, first + BATCH)]
    payloads = resp(b"HSET", b"payloads", *(word for name in ids for word in (name, PAYLOAD)))
    scores = (word for name in ids for word in (b"%d" % draw.randrange(DUE_TIMES), name))
    return payloads + resp(b"ZADD", b"due", b"NX", *scores)


def redis_schedule(port: int, batches: list[bytes]) -> None:
    with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
        for batch in batches:
            redis_transaction(connection, batch)


def redis_deliver(port: int, batches: int) -> None:
    """All replies have a known length, so the work in Python is per batch and not per event."""
    lease = resp(b"EVAL", REDIS_LEASE, b"2", b"due", b"leased", b"%d" % DUE_TIMES, b"%d" % BATCH)
    ids_bytes = len(resp(*[ID_FORMAT % 0] * BATCH))
    payloads = resp(*[PAYLOAD] * BATCH)
    with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
        for _ in range(batches):
            ids = exchange(connection, lease, ids_bytes).partition(b"\n")[2]
            if exchange(connection, resp(b"HMGET", b"payloads", ids=ids), len(payloads)) != payloads:
                raise Failure("Redis has returned wrong payloads")
            removal = resp(b"ZREM", b"leased", ids=ids) + resp(b"HDEL", b"payloads", ids=ids)
            redis_transaction(connection, removal)


def redis_transaction(connection: socket.socket, commands: bytes) -> None:
    """Runs two commands, each of which must change a whole batch."""
    wanted = b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n" + b":%d\r\n" % BATCH * 2
    reply = exchange(connection, resp(b"MULTI") + commands + resp(b"EXEC"), len(wanted))
    if reply != wanted:
        raise Failure(f"Redis has replied {reply!r}")


def resp(*words: bytes, ids: bytes = b"") -> bytes:
    """Encodes an array. `ids` is a batch of further elements that are encoded already."""
    head = b"*%d\r\n" % (len(words) + (BATCH if ids else 0))
    return head + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words) + ids


def exchange(connection: socket.socket, request: bytes, reply_bytes: int) -> bytes:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(request)
    with connection.makefile("rb") as replies:
        return replies.read(reply_bytes)


def postgresql(events: int, parent: Path) -> Seconds:
    programs = Path(run([require("pg_config", "postgresql"), "--bindir"]).strip())
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    address = ["-h", HOST, "-p", str(reserve_port())]
    psql = [str(programs / "psql"), *address, "-U", "postgres", "-XAtc"]
    pgbench = [str(programs / "pgbench"), *address, "-U", "postgres", "-n", "-M", "prepared", "-f", "-"]
    pgbench += ["-c", str(WORKERS), "-t", str(events // BATCH // WORKERS), "postgres"]
    with scratch(parent) as folder:
        if user:
            shutil.chown(folder, user)
        data = ["-D", str(folder / "data")]
        run([str(programs / "initdb"), *data, "-U", "postgres", "-A", "trust"], user=user)
        command = [str(programs / "postgres"), *data, *address, "-k", "", "--shared_buffers=2GB"]
        with server([*command, "--max_wal_size=16GB", "--jit=off"], folder / "log", user):
            retry("PostgreSQL", partial(run, [*psql, SQL_TABLE]))
            scheduling = timed(partial(run, pgbench, input=SQL_SCHEDULE))
            run([*psql, "VACUUM ANALYZE events"])
            expect("PostgreSQL", run([*psql, "SELECT count(*) FROM events"]), events)
            delivery = timed(partial(run, pgbench, input=SQL_DELIVER))
            expect("PostgreSQL", run([*psql, "SELECT count(*) FROM events"]), 0)
            run([str(programs / "pg_ctl"), *data, "stop", "-m", "immediate"], user=user)
    return Seconds(scheduling, delivery)


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def in_workers(work: Callable[[int], None]) -> float:
    with ThreadPoolExecutor(WORKERS) as pool:
        return timed(lambda: list(pool.map(work, range(WORKERS))))


def expect(system: str, count: str, wanted: int) -> None:
    if int(count) != wanted:
        raise Failure(f"{system} holds {int(count)} events instead of {wanted}")


def main() -> None:
    systems = ["chronon", "redis", "postgresql"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronon", type=Path, help="a release build of chronon")
    parser.add_argument("--events", type=positive, default=1_000_000, help="default: 1000000")
    parser.add_argument("--rounds", type=positive, default=3, help="the number of rounds (default: 3)")
    parser.add_argument("--dir", type=Path, default=Path(), help="a directory on the disk to measure")
    parser.add_argument("--only", nargs="+", choices=systems, default=systems, help="the systems to measure")
    args = parser.parse_args()
    if args.events % (BATCH * WORKERS):
        parser.error(f"--events must be a multiple of {BATCH * WORKERS}")
    if "redis" in args.only:
        require("redis-server", "redis-server")
    turns: dict[str, Callable[[int, Path], Seconds]] = {
        "chronon": partial(chronon, args.chronon),
        "redis": redis,
        "postgresql": postgresql,
    }
    results: dict[str, list[Seconds]] = {system: [] for system in args.only}
    for number in range(1, args.rounds + 1):
        for system, rounds in results.items():
            print(f"round {number}: measuring {system} ...", file=sys.stderr)
            rounds.append(turns[system](args.events, args.dir))
    print(f"{'events/s':12}{'scheduled':>12}{'delivered':>12}{'both':>12}")
    for system, rounds in results.items():
        scheduling = statistics.median(seconds.scheduling for seconds in rounds)
        delivery = statistics.median(seconds.delivery for seconds in rounds)
        rates = (args.events / seconds for seconds in (scheduling, delivery, scheduling + delivery))
        print(f"{system:12}" + "".join(f"{rate:12.0f}" for rate in rates))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"error: {failure}")
