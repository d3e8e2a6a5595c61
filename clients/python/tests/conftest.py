import uuid

import pytest
from chronon import Chronon
from chronon.testing import DevNode
from servers import Proxy, Receiver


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
