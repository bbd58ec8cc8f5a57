"""Requests with rows for many databases: one entry for each data group, and the same answers as for one database."""

from typing import Any

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RowsRefused
from tests.nodes.rig import one_node

FUTURE = 4_102_444_800_000


def rows_for(databases: list[str], time: int) -> list[Any]:
    return [(f"{path}.d{number}", time, ["v"], [time + number]) for path in databases for number in range(2)]


def counts(session: Session, databases: list[str]) -> list[int]:
    return [sum(next(iter(session.query(f"SELECT count(**) FROM {path}")))) for path in databases]


def entries(node: Any) -> int:
    return sum(group.commit_index for group in node.report().groups if group.header is not None)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Without the entries by which the points of other tests expire."""
    with one_node(tmp_path_factory.mktemp("many"), ttl_check_interval_ms=3_600_000) as started:
        yield started


@pytest.fixture
def databases(node: Any, new_name: Any) -> Any:
    paths = [new_name() for _ in range(4)]
    with Session([node.client_address]) as session:
        session.insert_rows(rows_for(paths, FUTURE))
        yield session, paths


def test_known_series_of_many_databases_take_one_entry(node: Any, databases: Any) -> None:
    session, paths = databases
    before = entries(node)
    session.insert_rows(rows_for(paths, 5))
    assert before + 1 == entries(node)
    for path in paths:
        assert [(5, 5, 6)] == [tuple(row) for row in session.query(f"SELECT d0.v, d1.v FROM {path} WHERE time = 5")]


def test_a_new_series_and_a_wrong_value_affect_only_their_rows(databases: Any) -> None:
    session, paths = databases
    session.insert_rows([*rows_for(paths, 1), (f"{paths[1]}.new", 1, ["v"], [1])])
    with pytest.raises(RowsRefused) as refusal:
        session.insert_rows([(f"{paths[2]}.d0", 3, ["v"], ["text"]), *rows_for(paths, 2)])
    assert [0] == list(refusal.value.errors)
    assert [6, 7, 6, 6] == counts(session, paths)


def test_expired_rows_are_refused_with_the_time_to_live_of_their_own_database(databases: Any) -> None:
    session, paths = databases
    session.execute(f"SET TTL TO {paths[0]} 3600000ms")
    session.execute(f"SET TTL TO {paths[2]} 86400000ms")
    with pytest.raises(RowsRefused) as refusal:
        session.insert_rows(rows_for(paths, 1))
    refused = refusal.value.errors
    assert [0, 1, 4, 5] == sorted(refused)
    assert "1 hour" in str(refused[0]) and "1 day" in str(refused[4])
    assert [2, 4, 2, 4] == counts(session, paths)


def test_a_dropped_database_is_created_again(databases: Any) -> None:
    session, paths = databases
    session.execute(f"DELETE STORAGE GROUP {paths[1]}")
    session.insert_rows(rows_for(paths, 1))
    assert [4, 2, 4, 4] == counts(session, paths)


@pytest.mark.slow
def test_every_node_of_three_takes_rows_for_all_data_groups(trio: Any, new_name: Any) -> None:
    paths = [new_name() for _ in range(8)]
    for time, node in enumerate([*trio, trio[0]]):
        with Session([node.client_address]) as session:
            session.insert_rows(rows_for(paths, time))
            assert [2 * time + 2] * len(paths) == counts(session, paths)
