"""Tests the Kafka port of real nodes with the two clients of requirements.txt, and with raw frames.

usage: run.py CHRONON [unittest arguments]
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
    importlib.import_module("nodes").BINARY = str(Path(sys.argv[1]).resolve())
    unittest.main(None, argv=["run.py", "discover", "-v", "-s", str(HERE), *sys.argv[2:]])
