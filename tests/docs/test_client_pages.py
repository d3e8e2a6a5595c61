"""Runs the pages that need the client packages, by the rules of test_pages.py.

usage: test_client_pages.py BIN_DIR [unittest arguments]

BIN_DIR holds `chronon`. The packages are those that `clients/check --prepare` has installed.
"""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import test_pages

CLIENTS = test_pages.ROOT / "target/clients"
INSTALLED = CLIENTS / "typescript/fresh/node_modules"


class ClientPages(unittest.TestCase):
    def test_tasks(self) -> None:
        self.run_page("docs/guides/tasks.md")

    def test_jobs(self) -> None:
        self.run_page("docs/guides/jobs.md")

    def test_python_and_typescript(self) -> None:
        self.run_page("docs/clients/python-and-typescript.md")

    def test_typescript_reference_is_current(self) -> None:
        generated = subprocess.check_output(
            ["node", "tools/reference.ts"], cwd=CLIENTS / "typescript", text=True
        )
        page = (test_pages.ROOT / "docs/clients/typescript-api.md").read_text()
        self.assertEqual(page, generated, "run `npm run reference` in clients/typescript")

    def run_page(self, name: str) -> None:
        modules = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for module in [*INSTALLED.iterdir(), CLIENTS / "typescript/node_modules/zod"]:
            (modules / module.name).symlink_to(module)
        path = os.pathsep.join([str(CLIENTS / "python/fresh/bin"), os.environ["PATH"]])
        links = {"node_modules": modules}
        with mock.patch.dict(os.environ, PATH=path):
            test_pages.Commands().run_page(name, links)


if __name__ == "__main__":
    test_pages.main(programs=("chronon",))
