"""Tests the Kafka port of real nodes with the two clients of requirements.txt, and with raw frames.

usage: run.py CHRONON [unittest arguments]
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
