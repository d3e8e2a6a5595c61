"""Runs the pages that need the client packages, by the rules of test_pages.py.

usage: test_client_pages.py BIN_DIR [unittest arguments]

BIN_DIR holds `chronon`. The packages are those that `clients/check --prepare` has installed.
"""

import os
import unittest
from unittest import mock

import test_pages

CLIENTS = test_pages.ROOT / "target/clients"


class ClientPages(unittest.TestCase):
    def test_tasks(self) -> None:
        self.run_page("docs/guides/tasks.md")

    def test_jobs(self) -> None:
        self.run_page("docs/guides/jobs.md")

    def run_page(self, name: str) -> None:
        path = os.pathsep.join([str(CLIENTS / "python/fresh/bin"), os.environ["PATH"]])
        links = {"node_modules": CLIENTS / "typescript/fresh/node_modules"}
        with mock.patch.dict(os.environ, PATH=path):
            test_pages.Commands().run_page(name, test_pages.DEFAULT_PORTS, links)


if __name__ == "__main__":
    test_pages.main(programs=("chronon",))
