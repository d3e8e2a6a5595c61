"""Tests imports, UDP, the Redis source, traces and deploy/ on real nodes, with only the standard library.

usage: run.py CHRONON [unittest arguments]

Every node, Redis server and collector listens on free loopback ports. Tests that need `redis-server` or
`promtool` are skipped without them.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
sys.path.append(str(Path(__file__).resolve().parents[1] / "http"))

import nodes
import suite

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    nodes.BINARY = str(Path(sys.argv[1]).resolve())
    suite.discover(Path(__file__).parent, ["-v", *sys.argv[2:]])
