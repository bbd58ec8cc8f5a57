"""A series of today's clients can be named by its alias: in SELECT, INSERT, SHOW and DELETE."""

from collections.abc import Iterator

import pytest

from iotdb_cluster.server.query.scan import series_runs
from tests.nodes.current_client import CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node

SCHEMA = (
    "CREATE TIMESERIES root.mill.a.s1(speed) FLOAT",
    "CREATE TIMESERIES root.mill.a.s2(heat) FLOAT",
    "CREATE TIMESERIES root.mill.b.speed FLOAT",
    "INSERT INTO root.mill.a(time, speed, heat) VALUES (1, 2.5, 20), (2, 3.5, 21)",
    "INSERT INTO root.mill.b(time, speed) VALUES (1, 7)",
)


@pytest.fixture
def mill(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CurrentSession]:
    with one_node(tmp_path_factory.mktemp("mill")) as node, current_session(node, zoneId="UTC") as session:
        for statement in SCHEMA:
            assert ["ok"] == answer_of(session, statement)
        yield session


@pytest.mark.parametrize(
    ("statement", "answer"),
    [
        ("SELECT speed, s1 FROM root.mill.a", [["root.mill.a.speed", "root.mill.a.s1"], [1, 2.5, 2.5], [2, 3.5, 3.5]]),
        ("SELECT heat FROM root.mill.a WHERE speed > 3", [["root.mill.a.heat"], [2, 21.0]]),
        ("SELECT sum(speed) FROM root.mill.*", [["sum(root.mill.a.speed)", "sum(root.mill.b.speed)"], [6.0, 7.0]]),
        ("SELECT sum(heat) FROM root.mill.* GROUP BY LEVEL=1", [["sum(root.mill.*.heat)"], [41.0]]),
        ("SELECT heat FROM root.mill.a ALIGN BY DEVICE",
         [["Device", "heat"], [1, b"root.mill.a", 20.0], [2, b"root.mill.a", 21.0]]),
        ("SELECT * FROM root.mill.a WHERE time = 1", [["root.mill.a.s1", "root.mill.a.s2"], [1, 2.5, 20.0]]),
        ("SELECT LAST speed, s2 FROM root.mill.a",
         [["Timeseries", "Value", "DataType"], [2, b"root.mill.a.speed", b"3.5", b"FLOAT"],
          [2, b"root.mill.a.s2", b"21.0", b"FLOAT"]]),
        ("COUNT TIMESERIES root.mill.a.speed", [["count(timeseries)"], [1]]),
    ],
)  # fmt: skip
def test_a_series_is_found_by_its_alias(mill: CurrentSession, statement: str, answer: list[list[object]]) -> None:
    assert answer == [mill.run(statement).columns, *mill.rows(statement)]


@pytest.mark.parametrize("few_series", [1, 1_000], ids=["in runs", "as series"])
def test_select_last_of_many_series_shows_their_aliases(mill: CurrentSession, monkeypatch, few_series: int) -> None:
    monkeypatch.setattr(series_runs, "FEW_SERIES", few_series)
    names = [name for _, name, _, _ in mill.rows("SELECT LAST speed FROM root.mill.*")]
    assert [b"root.mill.a.speed", b"root.mill.b.speed"] == sorted(names)


@pytest.mark.parametrize(
    "statement", ["CREATE TIMESERIES root.mill.a.speed FLOAT", "CREATE TIMESERIES root.mill.a.speed FLOAT TAGS(a=b)"]
)
def test_no_series_takes_the_alias_of_another_one_as_its_name(mill: CurrentSession, statement: str) -> None:
    assert 503 == mill.run(statement).status.code


def test_a_changed_alias_counts_at_once(mill: CurrentSession) -> None:
    assert ["ok"] == answer_of(mill, "ALTER TIMESERIES root.mill.b.speed UPSERT ALIAS='pace'")
    assert [[1, 7.0]] == mill.rows("SELECT pace FROM root.mill.b")
    assert 505 == mill.run("ALTER TIMESERIES root.mill.a.s2 UPSERT ALIAS=speed").status.code


def test_a_delete_takes_aliases(mill: CurrentSession) -> None:
    assert ["ok"] == answer_of(mill, "DELETE FROM root.mill.a.heat WHERE time = 1")
    assert [[2, 21.0]] == mill.rows("SELECT s2 FROM root.mill.a")
    assert ["ok"] == answer_of(mill, "DELETE TIMESERIES root.mill.a.heat")
    assert [[b"root.mill.a.s1"]] == [row[:1] for row in mill.rows("SHOW TIMESERIES root.mill.a.*")]
