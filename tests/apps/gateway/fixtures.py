"""One node with a gateway in front of it, for all tests of a directory."""

from collections.abc import Iterator

import pytest

from iotdb_cluster.client.session import Session
from tests.apps.gateway.rig import Http, gateway
from tests.nodes.rig import RunningNode, one_node


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("one")) as started:
        yield started


@pytest.fixture(scope="package")
def http(node: RunningNode) -> Iterator[Http]:
    with gateway([node.client_address]) as started:
        yield started


@pytest.fixture(scope="package")
def session(node: RunningNode) -> Iterator[Session]:
    """A session at the node itself, to see what the gateway has written."""
    with Session([node.client_address]) as opened:
        yield opened
