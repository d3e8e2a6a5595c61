"""Tests settled events and backups in object storage, with real nodes and a real S3 server.

usage: run.py CHRONON [unittest arguments]

It needs `weed`, the program of SeaweedFS, which it starts on loopback with credentials of its own.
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
