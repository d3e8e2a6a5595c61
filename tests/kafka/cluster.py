"""Starts nodes that serve Kafka clients on free loopback ports, with only the standard library.

usage: cluster.py CHRONON NODES COMMAND...

As a program, it runs a command in which `{}` stands for the bootstrap servers.
"""

import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import launcher


def cluster(binary, count, *flags, absent=0):
    """Runs a cluster with Kafka ports and the HTTP API. It does not create topics on first use."""
    return launcher.cluster(binary, count, "--http-api", *flags, listeners=["kafka"], absent=absent)


def bootstrap(nodes):
    return ",".join(node.address("kafka") for node in nodes)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    with cluster(sys.argv[1], int(sys.argv[2])) as started:
        status = subprocess.call([word.replace("{}", bootstrap(started)) for word in sys.argv[3:]])
    sys.exit(status)
