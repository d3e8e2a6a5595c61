"""Drives the web console in a browser, against real nodes.

usage: run.py CHROMIUM CHRONON [unittest arguments]
"""

import signal
import sys
import unittest
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
# The nodes, receivers and client of the API's tests.
sys.path.append(str(FOLDER.parents[1] / "http"))


def main():
    import harness
    import nodes
    from playwright.sync_api import sync_playwright

    if len(sys.argv) < 3:
        sys.exit("usage: run.py CHROMIUM CHRONON [unittest arguments]")
    nodes.BINARY = str(Path(sys.argv[2]).resolve())
    # A timeout from outside exits normally, so that the nodes are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with sync_playwright() as playwright:
        harness.ConsoleTest.browser = playwright.chromium.launch(
            executable_path=sys.argv[1], args=["--disable-gpu"]
        )
        unittest.main(module=None, argv=[sys.argv[0], "discover", "-s", str(FOLDER), *sys.argv[3:]])


if __name__ == "__main__":
    main()
