"""Tests self-managed clusters on machines that are network and mount namespaces.

usage: run.py CHRONON [unittest arguments]

The suite moves into namespaces of its own, so no packet leaves it.
"""

import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import machines
import suite

IN_NAMESPACE = "MANAGED_TEST_IN_NAMESPACE"

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if IN_NAMESPACE not in os.environ:
        command = ["unshare", "--map-root-user", "--net", "--mount", sys.executable, *sys.argv]
        os.execvpe("unshare", command, os.environ | {IN_NAMESPACE: "1"})
    machines.connect(Path(sys.argv[1]).resolve())
    suite.discover(Path(__file__).parent, sys.argv[2:])
