"""Measures the memory of a node whose consumer group has a large backlog in its queues.

usage: backlogs.py CHRONON EVENTS [KIND...]

For each kind, a development node with a `memory` of 512 MiB takes that many ready events in one partition.
It is then killed and restarted, and a worker takes the first events, which must come in their order.

flows     The events wait in the lanes of 1,000 flows.
keys      They wait behind 1,000 ordering keys, whose first events are backing off.
retries   Each has failed once, and is backing off.
dead      Each is a dead letter. The worker gets those that are redriven.
expiring  Each has an expiry time of its own.

Memory is read from /proc, so this needs Linux.
"""

import sys
import time
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from jobs import Api, processor_ms, running
from launcher import Node

KINDS = ("flows", "keys", "retries", "dead", "expiring")
BATCH = 1_000
CHECKED_MAX = 50_000
BACKOFF_SECONDS = 36_000
TOPIC = "/topics/t"
GROUP = f"{TOPIC}/groups/g"
# A node tidies up after 10 to 20 quiet seconds.
QUIET_SECONDS = 22


def event_of(kind: str, number: int) -> dict[str, object]:
    options: dict[str, dict[str, object]] = {
        "flows": {"flow": f"f{number % BATCH}"},
        "keys": {"key": f"k{number % BATCH}"},
        "expiring": {"ttl": f"{1_000_000 + number * 7919 % 100_000}s"},
    }
    return {"id": str(number), "payload": number} | options.get(kind, {})


def work(api: Api, settlement: dict[str, object], wait: str = "60s") -> list[int]:
    """Claims and settles a batch. Returns the numbers of its events."""
    deliveries: list[Any] = api.call("POST", f"{GROUP}/claim", {"count": BATCH, "wait": wait})["deliveries"]
    if deliveries:
        settlements = [{"delivery_id": delivery["delivery_id"]} | settlement for delivery in deliveries]
        results = api.call("POST", "/settlements", {"settlements": settlements})["results"]
        assert not any(result.get("problem") for result in results), results
    return [delivery["payload"] for delivery in deliveries]


def fill(api: Api, kind: str, count: int) -> None:
    api.call("PUT", TOPIC, {"partitions": 1, "max_dead_letters": count})
    backoff = f"{BACKOFF_SECONDS}s"
    api.call("PUT", GROUP, {"ordered": kind == "keys", "backoff": backoff, "max_backoff": backoff})
    failure: dict[str, object] = {"action": "fail", "reason": "no database", "give_up": kind == "dead"}
    for first in range(0, count, BATCH):
        events = [event_of(kind, number) for number in range(first, first + BATCH)]
        assert not api.call("POST", f"{TOPIC}/batch", {"events": events})["refused"]
        if kind in ("keys", "retries", "dead"):
            work(api, failure, "0s")


def drain(api: Api, kind: str, count: int) -> None:
    for first in range(0, count, BATCH):
        if kind == "dead":
            letters = api.call("GET", f"{GROUP}/dead-letters?limit={BATCH}", {})["dead_letters"]
            api.call("POST", f"{GROUP}/redrive", {"letters": [letter["letter"] for letter in letters]})
        numbers = work(api, {"action": "ack"})
        assert sorted(numbers) == list(range(first, first + BATCH)), (first, len(numbers), numbers[:9])


def megabytes(node: Node, key: str) -> int:
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(status.split(f"{key}:")[1].split()[0]) * 1024 // 10**6


def measure(binary: str, kind: str, count: int) -> None:
    with running(binary, "--memory=512MiB") as node:
        began = time.monotonic()
        fill(Api(node), kind, count)
        time.sleep(QUIET_SECONDS)
        idle = megabytes(node, "VmRSS")
        peak = megabytes(node, "VmHWM")
        node.kill()
        node.start()
        node.wait_ready()
        api = Api(node)
        if kind in ("keys", "retries"):
            # An advance stops at every timer, so the backoffs themselves end in real time.
            seconds = int(BACKOFF_SECONDS - (time.monotonic() - began))
            api.call("POST", "/dev/clock", {"advance": f"{seconds}s"})
        checked = min(count, CHECKED_MAX)
        before = processor_ms(node)
        drain(api, kind, checked)
        cost = 1000 * (processor_ms(node) - before) / checked
        peak = max(peak, megabytes(node, "VmHWM"))
    print(f"{kind:<9} idle {idle} MB, peak {peak} MB, {cost:.0f} µs a delivery", flush=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [binary, events, *kinds] if events.isdecimal() and set(kinds) <= set(KINDS):
            if not int(events) or int(events) % BATCH:
                sys.exit(f"EVENTS must be a positive multiple of {BATCH}")
            for chosen in kinds or KINDS:
                measure(binary, chosen, int(events))
        case _:
            sys.exit(__doc__)
