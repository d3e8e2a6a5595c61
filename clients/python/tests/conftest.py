import os
import subprocess
import sys
import textwrap
import uuid

import pytest
from chronon import Chronon, Tasks
from chronon.testing import DevNode
from servers import WAIT_SECONDS_MAX, Proxy, Receiver


@pytest.fixture(scope="session")
def node():
    with DevNode() as node:
        yield node


@pytest.fixture
def client(node):
    return node.client


@pytest.fixture
def topic(client):
    return client.topics.create(f"t-{uuid.uuid4().hex}").name


@pytest.fixture
def tasks(client, topic):
    return Tasks(topic, client=client)


@pytest.fixture
def own_tasks(chronon_client):
    """Tasks on a node of their own, whose clock a test may advance."""
    return Tasks(client=chronon_client)


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver


@pytest.fixture
def proxy(node):
    with Proxy(node.url) as proxy:
        yield proxy


@pytest.fixture
def proxied(proxy):
    with Chronon(proxy.url, timeout=60, retry_for=60) as client:
        yield client


@pytest.fixture
def program(node, topic):
    """Runs Python in a process of its own, with a `client` and a `topic`. Returns the words that it prints."""

    def run(source, status=0):
        preamble = "import asyncio, os, signal, sys, time\nfrom chronon import *\n"
        preamble += f"topic = {topic!r}\nclient = Chronon()\n"
        command = [sys.executable, "-u", "-c", preamble + textwrap.dedent(source)]
        env = os.environ | {"CHRONON_URL": node.url}
        done = subprocess.run(
            command, env=env, capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, check=False
        )
        assert done.returncode == status, done.stderr
        return done.stdout.split()

    return run
