"""One node for all these tests. Each test writes to a database of its own."""

import itertools
from collections.abc import Iterator

import pytest

from tests.apps.standard_sql.engine.plant import load
from tests.apps.standard_sql.engine.rig import Database, opened
from tests.nodes.rig import RunningNode, one_node

_NUMBERS = itertools.count(1)


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("engine")) as started:
        yield started


@pytest.fixture
def database(node: RunningNode) -> Iterator[Database]:
    with opened(node, f"db{next(_NUMBERS)}") as found:
        found.execute("CREATE DATABASE $")
        yield found


@pytest.fixture(scope="package")
def plant(node: RunningNode) -> Iterator[Database]:
    """Tests only read this one."""
    with opened(node, "plant") as found:
        load(found)
        yield found
