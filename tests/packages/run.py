"""Packs the programs, installs the packages as a user without Rust would, and uses them.

The clients' packages are those of `clients/check --prepare` if they are up to date. Otherwise, and
with CHRONON_FULL=1, deploy/packaging/build.py builds them too. Further arguments go to unittest.
"""

import argparse
import sys
import tempfile
import unittest
from pathlib import Path

import built

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("binaries", type=Path, metavar="BIN_DIR", help="holds chronon and chronon-sim")
    parser.add_argument("--packages", type=Path, metavar="DIR", help="test these packages, and build none")
    arguments, unittest_arguments = parser.parse_known_args()
    sys.path.append(str(built.ROOT / "deploy/packaging"))
    with tempfile.TemporaryDirectory(prefix="chronon-packages-") as scratch:
        built.BINARIES = arguments.binaries.resolve()
        built.GIVEN = arguments.packages and arguments.packages.resolve()
        built.SCRATCH = Path(scratch)
        unittest.main(
            None, argv=["run.py", "discover", "-s", str(Path(__file__).parent), *unittest_arguments]
        )
