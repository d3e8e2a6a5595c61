"""Tests the HTTP API of real nodes, with only the standard library.

usage: run.py CHRONON [unittest arguments]

Every node and receiver listens on free loopback ports. Every response is compared with the node's
OpenAPI document.
"""

import sys
import unittest
from pathlib import Path

import nodes

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    nodes.BINARY = str(Path(sys.argv[1]).resolve())
    unittest.main(None, argv=["run.py", "discover", "-s", str(Path(__file__).parent), *sys.argv[2:]])
