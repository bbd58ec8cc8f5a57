"""The conditions of SHOW and COUNT. With a condition on the time, they list what has points then."""

from collections.abc import Iterator

import pytest

from tests.nodes.current_client import CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node

DATA = (
    "CREATE ALIGNED TIMESERIES root.port.crane(load INT32, note TEXT)",
    "CREATE TIMESERIES root.port.gate.open BOOLEAN",
    "CREATE TIMESERIES root.port.idle.s INT32",
    "INSERT INTO root.port.crane(time, load) ALIGNED VALUES (1, 4), (5, 6)",
    "INSERT INTO root.port.crane(time, note) ALIGNED VALUES (5, 'x'), (9, 'y')",
    "INSERT INTO root.port.gate(time, open) VALUES (3, true), (8, false)",
    "FLUSH",
    "DELETE FROM root.port.gate.open WHERE time = 8",
)
READER = ("CREATE USER clerk 'clerk12345'", "GRANT READ_SCHEMA ON root.port.** TO USER clerk")


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[CurrentSession, CurrentSession]]:
    """The sessions of the main account, and of a user who may not read points."""
    with one_node(tmp_path_factory.mktemp("port")) as node, current_session(node, zoneId="UTC") as session:
        for statement in (*DATA, *READER):
            assert ["ok"] == answer_of(session, statement)
        with current_session(node, username="clerk", password="clerk12345") as clerk:
            yield session, clerk


@pytest.mark.parametrize(
    ("condition", "series"),
    [
        ("time = 5", ["crane.load", "crane.note"]),
        ("time > 5", ["crane.note"]),
        ("time < 2 OR time = 3", ["crane.load", "gate.open"]),
        ("time % 4 = 3", ["gate.open"]),
        ("time BETWEEN 6 AND 8", []),
        ("timestamp >= 1", ["crane.load", "crane.note", "gate.open"]),
    ],
)
def test_only_what_has_points_then_is_listed(
    port: tuple[CurrentSession, CurrentSession], condition: str, series: list[str]
) -> None:
    session, _ = port
    devices = sorted({each.partition(".")[0] for each in series})
    shown = session.rows(f"SHOW TIMESERIES root.port.** WHERE {condition}")
    assert [f"root.port.{each}".encode() for each in series] == sorted(row[0] for row in shown)
    shown = session.rows(f"SHOW DEVICES WHERE {condition}")
    assert [f"root.port.{each}".encode() for each in devices] == sorted(row[0] for row in shown)
    assert [[len(series)]] == session.rows(f"COUNT TIMESERIES WHERE {condition}")
    assert [[len(devices)]] == session.rows(f"COUNT DEVICES root.port.* WHERE {condition}")


def test_nothing_is_listed_below_a_path_that_does_not_exist(port: tuple[CurrentSession, CurrentSession]) -> None:
    session, _ = port
    for what in ("TIMESERIES", "DEVICES"):
        assert [] == session.rows(f"SHOW {what} root.empty WHERE time < 50")
        assert [[0]] == session.rows(f"COUNT {what} root.empty WHERE time < 50")


def test_it_takes_the_right_to_read_points(port: tuple[CurrentSession, CurrentSession]) -> None:
    _, clerk = port
    assert 3 == len(clerk.rows("SHOW DEVICES root.port.**"))
    assert 803 == clerk.run("SHOW DEVICES root.port.** WHERE time > 0").status.code


def test_values_cannot_be_compared_there(port: tuple[CurrentSession, CurrentSession]) -> None:
    session, _ = port
    assert 701 == session.run("SHOW DEVICES WHERE time > 0 AND load > 4").status.code


@pytest.mark.parametrize(
    ("statement", "problem"),
    [
        ("COUNT NODES root.** WHERE time > 5 LEVEL=2", "COUNT NODES takes no WHERE"),
        ("COUNT NODES root.** WHERE TAGS(a) = 'b' LEVEL=2", "COUNT NODES takes no WHERE"),
        ("COUNT DEVICES root.** GROUP BY LEVEL=1", "COUNT DEVICES takes no GROUP BY LEVEL"),
        ("SHOW DEVICES WHERE TAGS(hall) = 'gate'", "devices cannot be filtered by TAGS"),
        ("COUNT DEVICES WHERE datatype = INT32", "devices cannot be filtered by datatype"),
    ],
)
def test_a_clause_that_would_be_ignored_is_refused(
    port: tuple[CurrentSession, CurrentSession], statement: str, problem: str
) -> None:
    status = port[0].run(statement).status
    assert (701, True) == (status.code, problem in (status.message or ""))


@pytest.mark.parametrize(
    ("what", "condition", "count"),
    [
        ("DEVICES", "DEVICE CONTAINS 'gate'", 1),
        ("DEVICES", "DEVICE = 'root.port.gate'", 1),
        ("DEVICES", "DEVICE = 'root.port'", 0),
        ("DEVICES", "TEMPLATE = 'gate'", 0),
        ("DEVICES", "TEMPLATE CONTAINS 'gate'", 0),
        ("TIMESERIES", "DATATYPE CONTAINS 'int'", 2),
        ("TIMESERIES", "DATATYPE = 'int'", 0),
    ],
)
def test_the_subject_and_the_operator_of_a_condition_both_apply(
    port: tuple[CurrentSession, CurrentSession], what: str, condition: str, count: int
) -> None:
    session, _ = port
    assert count == len(session.rows(f"SHOW {what} root.port.** WHERE {condition}"))
    assert [[count]] == session.rows(f"COUNT {what} root.port.** WHERE {condition}")
