"""A real node for the tests that ask queries."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.nodes.rig import RunningNode, one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    directory: Path = tmp_path_factory.mktemp("node")
    with one_node(directory, enable_auto_create_schema=True) as running:
        yield running
