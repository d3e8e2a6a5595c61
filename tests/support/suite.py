"""Runs a suite, and ends the process with the report that ./check reads.

The report is on the standard error: a line `skipped: NAME: REASON` for each test that could not run, and then
unittest's summary. A suite that has no test fails.
"""

import sys
import unittest
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import NoReturn

_script_result: ContextVar[unittest.TestResult] = ContextVar("the result of the running script")


def discover(folder: Path, arguments: Sequence[str]) -> NoReturn:
    """Runs the test modules of a folder. `arguments` are those of unittest."""
    argv = [sys.argv[0], "discover", "-s", str(folder), *arguments]
    _exit(unittest.main(None, argv=argv, testRunner=_Runner, exit=False).result)


def script(main: Callable[..., object], *arguments: object) -> NoReturn:
    """Runs a function that calls `test`, for tests that build on each other."""
    _exit(_Runner(verbosity=2).run(_Script(lambda: main(*arguments))))


def single(function: Callable[..., object], *arguments: object) -> NoReturn:
    """Runs a function as the only test."""
    script(test, function, *arguments)


def test(function: Callable[..., object], *arguments: object, name: str = "") -> None:
    """Runs one test of a script. The script goes on after a failure or a `unittest.SkipTest`."""
    name = name or f"{Path(function.__code__.co_filename).stem}.{function.__name__}"
    _Case(lambda: function(*arguments), name).run(_script_result.get())


class _Case(unittest.FunctionTestCase):
    def __init__(self, function: Callable[[], object], name: str) -> None:
        super().__init__(function)
        self.name = name

    def id(self) -> str:
        return self.name

    def __str__(self) -> str:
        return self.name


class _Script(unittest.TestSuite):
    def __init__(self, main: Callable[[], object]) -> None:
        super().__init__()
        self.main = main

    def run(self, result: unittest.TestResult, debug: bool = False) -> unittest.TestResult:
        _script_result.set(result)
        try:
            self.main()
        except Exception as error:  # noqa: BLE001 - the report shows it
            test(_raise, error, name="set-up")
        return result


class _Result(unittest.TextTestResult):
    def stopTestRun(self) -> None:
        if not (self.testsRun or self.skipped or self.errors):
            _Case(lambda: _raise(AssertionError("no test was selected")), "selection").run(self)

    def printErrors(self) -> None:
        sys.stdout.flush()
        super().printErrors()
        for case, reason in self.skipped:
            print(f"skipped: {case.id()}: {reason}", file=sys.stderr)


class _Runner(unittest.TextTestRunner):
    def _makeResult(self) -> _Result:
        return _Result(self.stream, self.descriptions, self.verbosity)


def _raise(error: Exception) -> NoReturn:
    raise error


def _exit(result: unittest.TestResult) -> NoReturn:
    sys.exit(0 if result.wasSuccessful() else 1)
