import os
import subprocess
import sys
from contextlib import ExitStack

import pytest
from postgres import Postgres


@pytest.fixture(scope="session")
def postgres(tmp_path_factory):
    server = Postgres(tmp_path_factory.mktemp("postgres"))
    yield server
    server.kill()


@pytest.fixture
def spawn(tmp_path):
    """Starts Python with arguments and variables, and kills it after the test."""
    with ExitStack() as stack:

        def start(*args, **variables):
            log = stack.enter_context((tmp_path / "processes.log").open("ab"))
            env = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"} | variables
            process = stack.enter_context(
                subprocess.Popen([sys.executable, *args], env=env, stdout=log, stderr=log)
            )
            stack.callback(process.kill)
            return process

        yield start
