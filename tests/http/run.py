"""Tests the HTTP API of real nodes, with only the standard library.

usage: run.py CHRONON [unittest arguments]

Every node and receiver listens on free loopback ports. Every response is compared with the node's
OpenAPI document.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import nodes
import suite

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    nodes.BINARY = str(Path(sys.argv[1]).resolve())
    suite.discover(Path(__file__).parent, sys.argv[2:])
