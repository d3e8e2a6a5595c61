"""Tests imports, UDP, the Redis source, traces and deploy/ on real nodes, with only the standard library.

usage: run.py CHRONON [unittest arguments]

Every node, Redis server and collector listens on free loopback ports. Tests that need `redis-server` or
`promtool` are skipped without them.
"""

import importlib
import sys
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    sys.path.append(str(HERE.parent / "http"))
    nodes = importlib.import_module("nodes")
    nodes.BINARY = str(Path(sys.argv[1]).resolve())
    # No node may export to the collector of the person who runs the tests.
    for name in [name for name in nodes.ENVIRONMENT if name.startswith("OTEL_")]:
        del nodes.ENVIRONMENT[name]
    unittest.main(None, argv=["run.py", "discover", "-v", "-s", str(HERE), *sys.argv[2:]])
