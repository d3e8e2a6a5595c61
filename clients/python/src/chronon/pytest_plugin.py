"""Fixtures that pytest loads once the package is installed."""

from collections.abc import Iterator

import pytest

from ._sync.client import Chronon
from .testing import DevNode


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--chronon-binary",
        metavar="PATH",
        help="the chronon program for the chronon_node fixture "
        "(default: CHRONON_BINARY, then the chronon-bin wheel, then the PATH)",
    )


@pytest.fixture
def chronon_node(request: pytest.FixtureRequest) -> Iterator[DevNode]:
    """A new development node for this test, whose clock `advance` moves forward."""
    with DevNode(request.config.getoption("--chronon-binary")) as node:
        yield node


@pytest.fixture
def chronon_client(chronon_node: DevNode) -> Chronon:
    """A client of `chronon_node`."""
    return chronon_node.client
