"""Requests with many kinds of device: one entry for each data group, and the same answers as for one kind."""

from typing import Any

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.errors import RowsRefused
from tests.client.internal import internal
from tests.nodes.rig import one_node

KINDS = 5
FUTURE = 4_102_444_800_000


def kinds_for(databases: list[str], time: int) -> list[DeviceColumns]:
    """Each kind has its own measurement, and two devices in each database."""
    found = []
    for kind in range(KINDS):
        devices = [f"{path}.k{kind}.d{number}" for path in databases for number in range(2)]
        found.append(DeviceColumns(devices, np.full(len(devices), time), {f"v{kind}": np.full(len(devices), kind / 2)}))
    return found


def points(session: Session, database: str) -> int:
    return sum(next(iter(session.query(f"SELECT count(**) FROM {database}"))))


def entries(node: Any) -> int:
    return sum(group.commit_index for group in node.report().groups if group.header is not None)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Without the entries by which the points of other tests expire."""
    with one_node(tmp_path_factory.mktemp("kinds"), ttl_check_interval_ms=3_600_000) as started:
        yield started


@pytest.fixture(params=[1, 2], ids=["one database", "two databases"])
def written(request: Any, node: Any, new_name: Any) -> Any:
    databases = [new_name() for _ in range(request.param)]
    with Session([node.client_address]) as session:
        internal(session).insert_columns(kinds_for(databases, FUTURE))
        yield session, databases


def test_known_series_of_many_kinds_take_one_entry(node: Any, written: Any) -> None:
    session, databases = written
    kinds, before = kinds_for(databases, 5), entries(node)
    kinds[2].columns["v2"] = kinds[2].columns["v2"].astype(np.int64)  # The leader converts these.
    internal(session).insert_columns(kinds)
    assert before + 1 == entries(node)
    for path in databases:
        found = session.query(f"SELECT k0.d0.v0, k2.d1.v2, k3.d1.v3 FROM {path} WHERE time = 5")
        assert [(5, 0.0, 1.0, 1.5)] == list(map(tuple, found))


def test_a_new_series_and_a_wrong_value_affect_only_their_rows(written: Any) -> None:
    session, databases = written
    new = DeviceColumns([f"{databases[0]}.new"], np.array([1]), {"w": np.array([True])})
    internal(session).insert_columns([*kinds_for(databases, 1), new])
    wrong = DeviceColumns([f"{databases[0]}.new"], np.array([2]), {"w": ["text"]})
    with pytest.raises(RowsRefused) as refusal:
        internal(session).insert_columns([wrong, *kinds_for(databases, 2)])
    assert [0] == list(refusal.value.errors)
    assert 3 * 2 * KINDS + 1 == points(session, databases[0])


def test_expired_rows_are_refused_alone(written: Any) -> None:
    session, databases = written
    session.execute(f"SET TTL TO {databases[0]} 3600000ms")
    kinds = kinds_for(databases, FUTURE + 1)
    kinds[-1].times[0] = 1
    with pytest.raises(RowsRefused) as refusal:
        internal(session).insert_columns(kinds)
    assert [(KINDS - 1) * 2 * len(databases)] == list(refusal.value.errors)
    assert 2 * 2 * KINDS - 1 == points(session, databases[0])


def test_one_block_creates_no_device_below_one_of_its_own_series(node: Any, new_name: Any) -> None:
    """Joined requests share a block. One after the other, the second would be refused."""
    database = new_name()
    with Session([node.client_address]) as session, pytest.raises(RowsRefused) as refusal:
        session.insert_rows([(f"{database}.{device}", 1, ["s"], [1]) for device in ("d", "d.s", "d.s.x", "d.t")])
    assert [1, 2] == list(refusal.value.errors)
