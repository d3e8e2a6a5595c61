"""Times the lists of the HTTP API with a thousand and with a million pending events.

usage: lists.py CHRONON

Two development nodes run on free loopback ports. Each gets its events from `chronon publish --file`,
whose peak memory is reported too. The nodes are then asked in turn, and the medians compared.
"""

import contextlib
import http.client
import os
import statistics
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from launcher import ENVIRONMENT, dev_node

SIZES = (1_000, 1_000_000)
ROUNDS = 101
ANSWER_SECONDS_MAX = 30
PATHS = (
    "/v1/topics/t/events",
    "/v1/due",
    "/v1/events?id=e500",
    "/v1/topics",
    "/v1/groups",
    "/v1/topics/t/schedules",
)


def load(binary: str, grpc: str, file: Path, count: int) -> None:
    """Imports events that are spread over the next year."""
    with file.open("w") as rows:
        rows.write("id,in,payload\n")
        rows.writelines(f"e{n},{86_400 + n * 7_919 % 31_000_000}s,reminder {n}\n" for n in range(count))
    began = time.monotonic()
    command = [binary, "publish", "t", "--file", str(file), "--server", grpc]
    _, status, usage = os.wait4(os.posix_spawnp(binary, command, ENVIRONMENT), 0)
    if status != 0:
        sys.exit("the import failed")
    print(f"import of {count:,} rows: {time.monotonic() - began:.1f} s, {usage.ru_maxrss >> 10} MiB at most")


def milliseconds(connection: http.client.HTTPConnection, path: str) -> float:
    began = time.perf_counter()
    connection.request("GET", path)
    with connection.getresponse() as response:
        body = response.read()
        if response.status != 200:
            sys.exit(f"{path}: {response.status} {body!r}")
    return (time.perf_counter() - began) * 1000


def main(binary: str) -> None:
    with contextlib.ExitStack() as stack:
        connections = []
        for size in SIZES:
            node = stack.enter_context(dev_node(binary))
            load(binary, node.address("grpc"), node.folder / "rows.csv", size)
            connections.append(http.client.HTTPConnection(node.address("http"), timeout=ANSWER_SECONDS_MAX))
        print(f"{'median ms':28}{SIZES[0]:>10,}{SIZES[1]:>10,}{'ratio':>8}")
        for path in PATHS:
            rounds = [[milliseconds(connection, path) for connection in connections] for _ in range(ROUNDS)]
            few, many = (statistics.median(times) for times in zip(*rounds, strict=True))
            print(f"{path:28}{few:10.2f}{many:10.2f}{many / few:8.2f}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
