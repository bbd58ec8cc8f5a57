"""One cluster of one node and one of three, for all these tests; each test writes to databases of its own."""

import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest

from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.types.identity import Slot
from tests.nodes.rig import (
    CALM,
    LoggedIn,
    RunningNode,
    code,
    logged_in,
    new_nodes,
    one_node,
    running,
    stock,
    wait_until_settled,
)

FETCH_SIZE = 100


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    """A cluster of one node, in the zone of the server whose conversations were recorded."""
    with one_node(tmp_path_factory.mktemp("one"), fetch_size=FETCH_SIZE, time_zone="+08:00") as started:
        yield started


@pytest.fixture(scope="package")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sequence[RunningNode]]:
    """A cluster of three nodes of which two keep each point."""
    with running(new_nodes(tmp_path_factory.mktemp("three"), 3, replica_num=2, time_zone="+08:00", **CALM)) as nodes:
        wait_until_settled(nodes)
        yield nodes


@pytest.fixture(autouse=True)
def settled_trio(request: pytest.FixtureRequest) -> None:
    """An earlier test may have kept the interpreter busy for so long that leaders changed."""
    if "trio" in request.fixturenames:
        wait_until_settled(request.getfixturevalue("trio"))


@pytest.fixture
def meta(node: RunningNode) -> Iterator[Any]:
    """A plain client of the meta port."""
    with stock("TSMetaService", node.meta_address) as client:
        yield client


@pytest.fixture
def data(node: RunningNode) -> Iterator[Any]:
    """A plain client of the data port."""
    with stock("TSDataService", node.data_address) as client:
        yield client


@pytest.fixture
def session(node: RunningNode) -> Iterator[LoggedIn]:
    """A session on the client port."""
    with logged_in(node) as opened:
        yield opened


@pytest.fixture(scope="session")
def new_name() -> Callable[[], str]:
    """Names of databases that nobody has used, each with a slot of its own: what is in a slot is the test's."""
    numbers = itertools.count(1)
    taken: set[Slot] = set()

    def new() -> str:
        name = next(name for number in numbers if slot_of(name := f"root.g{number}") not in taken)
        taken.add(slot_of(name))
        return name

    return new


@pytest.fixture
def database(session: LoggedIn, new_name: Callable[[], str]) -> str:
    """A database of the one node, empty."""
    name = new_name()
    assert 200 == code(session.set_storage_group(name))
    return name
