"""Compares librdkafka with batched gRPC and with replay, in one run. It needs kcat.

usage: throughput.py CHRONON [RECORDS]

`chronon bench publish --replay` gives the native rates. Then kcat, with its defaults and idempotence,
produces as many records of 256 bytes to one partition of three nodes, and fetches them. Its times
include its start. Replay reads from the archive, and the fetch may read from memory.
"""

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from cluster import bootstrap, cluster
from launcher import ENVIRONMENT


def timed(*command):
    """Returns the output of a command, and its seconds."""
    began = time.monotonic()
    done = subprocess.run(command, env=ENVIRONMENT, stdout=subprocess.PIPE, check=True, timeout=1800)
    return done.stdout, time.monotonic() - began


def main(binary, count=1_000_000):
    report, _ = timed(
        binary, "bench", "publish", "--json", f"--replay={count}", f"--dir={tempfile.gettempdir()}"
    )
    native = json.loads(report)
    batched = next(row["figure"] for row in native["rows"] if row["what"].startswith("published in batches"))
    with cluster(binary, 3) as nodes, tempfile.NamedTemporaryFile() as lines:
        lines.writelines(b"%0256d\n" % number for number in range(count))
        lines.flush()
        timed(binary, "topic", "create", "t", "--partitions=1", f"--server=http://{nodes[0].address('grpc')}")
        kcat = ["kcat", "-q", "-b", bootstrap(nodes), "-t", "t", "-p", "0"]
        _, producing = timed(*kcat, "-P", "-X", "enable.idempotence=true", "-l", lines.name)
        sizes, fetching = timed(*kcat, "-C", "-o", "beginning", "-c", str(count), "-f", "%S ")
    assert sizes == b"256 " * count, "the fetch did not return every record"
    rows = [("produce", producing, "batched gRPC", batched), ("fetch", fetching, "replay", native["replay"])]
    for what, seconds, other, figure in rows:
        rate, compared = count / seconds, figure["per_second"]
        print(f"{what}: {rate:,.0f} records/s, {rate / compared:.2f} times {other} ({compared:,.0f}/s)")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 3 or not all(word.isdecimal() for word in sys.argv[2:]):
        sys.exit(__doc__)
    main(sys.argv[1], *map(int, sys.argv[2:]))
