"""Tests the reservations, the clean-up and the report that the other suites rely on. It needs no node.

usage: test_support.py [unittest arguments]
"""

import subprocess
import sys
import unittest
from pathlib import Path

import suite
from ports import release_port, reserve_port

FOLDER = Path(__file__).resolve().parent


def python(*lines: str) -> subprocess.CompletedProcess[str]:
    """Runs a program, and waits until it and its children have closed their output."""
    command = [sys.executable, "-c", "\n".join(lines)]
    return subprocess.run(command, cwd=FOLDER, capture_output=True, text=True, timeout=60, check=False)


class Support(unittest.TestCase):
    def test_no_other_process_gets_a_reserved_port(self) -> None:
        port = reserve_port()
        self.addCleanup(release_port, port)
        done = python("import ports", f"ports.RANGE = [{port}]", "ports.reserve_port()")
        self.assertIn(f"no port from {port}", done.stderr)

    def test_a_killed_suite_leaves_no_child_and_no_folder(self) -> None:
        done = python(
            "import children, os",
            "with children.scratch() as folder:",
            "    children.spawn(['sleep', '120'])",
            "    print(folder, end='', flush=True)",
            "    os.kill(os.getpid(), 9)",
        )
        self.assertEqual(done.returncode, -9, done.stderr)
        self.assertFalse(Path(done.stdout).exists())

    def test_a_script_reports_skips_failures_and_a_failed_set_up(self) -> None:
        done = python(
            "import suite, unittest",
            "def skip(): raise unittest.SkipTest('no tool')",
            "def fail(): assert False",
            "def main():",
            "    for test in fail, skip, lambda: None: suite.test(test, name=test.__name__)",
            "    raise OSError",
            "suite.script(main)",
        )
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, r"\nskipped: skip: no tool\n-+\nRan 4 tests ")
        self.assertTrue(done.stderr.endswith("FAILED (failures=1, errors=1, skipped=1)\n"), done.stderr)

    def test_a_suite_without_tests_fails(self) -> None:
        done = python("import suite", "suite.discover('.', ['-k', 'absent'])")
        self.assertEqual(done.returncode, 1)
        self.assertIn("no test was selected", done.stderr)


if __name__ == "__main__":
    suite.discover(FOLDER, sys.argv[1:])
