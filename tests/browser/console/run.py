"""Drives the web console in a browser, against real nodes.

usage: run.py CHROMIUM CHRONON [unittest arguments]
"""

import sys
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
sys.path.append(str(FOLDER.parents[1] / "support"))
# The nodes, receivers and client of the API's tests.
sys.path.append(str(FOLDER.parents[1] / "http"))


def main():
    import harness
    import nodes
    import suite
    from playwright.sync_api import sync_playwright

    if len(sys.argv) < 3:
        sys.exit("usage: run.py CHROMIUM CHRONON [unittest arguments]")
    nodes.BINARY = str(Path(sys.argv[2]).resolve())
    with sync_playwright() as playwright:
        harness.ConsoleTest.browser = playwright.chromium.launch(
            executable_path=sys.argv[1], args=["--disable-gpu"]
        )
        suite.discover(FOLDER, sys.argv[3:])


if __name__ == "__main__":
    main()
