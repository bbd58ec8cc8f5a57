"""SELECT LAST: the newest point of each series, from memory or files."""

import pytest

from iotdb_cluster.client.session import Session
from tests.nodes.rig import RunningNode


@pytest.fixture(scope="module")
def session(node: RunningNode):
    with Session([node.client_address]) as session:
        session.insert_row("root.new.`press-1`", 10, ["f", "b", "t", "n"], [4.4, True, "é x", float("nan")])
        session.execute("FLUSH root.new")
        session.insert_row("root.new.`press-1`", 20, ["f"], [-2.5])
        session.create_timeseries("root.new.`press-2`.i", "INT64")
        session.insert_row("root.new.`press-2`", 15, ["i"], [7])
        session.create_timeseries("root.new.`press-2`.empty", "INT32")
        yield session


def test_a_row_for_each_series_with_its_time_value_and_type(session):
    result = session.query("SELECT LAST f, b, t, n, i, empty FROM root.new.*")
    assert (True, ("Timeseries", "Value", "DataType")) == (result.has_time, result.columns)
    assert [
        (20, "root.new.`press-1`.f", "-2.5", "DOUBLE"),
        (10, "root.new.`press-1`.b", "true", "BOOLEAN"),
        (10, "root.new.`press-1`.t", "é x", "TEXT"),
        (10, "root.new.`press-1`.n", "NaN", "DOUBLE"),
        (15, "root.new.`press-2`.i", "7", "INT64"),
    ] == list(result)


def test_the_newest_point_before_a_time(session):
    rows = list(session.query("SELECT LAST f, i FROM root.new.* WHERE time < 20"))
    assert [(10, "4.4"), (15, "7")] == [(time, value) for time, _, value, _ in rows]
    assert [] == list(session.query("SELECT LAST f FROM root.new.* WHERE time < 10"))


def test_limits_count_series(node, session):
    assert [10, 10] == [row[0] for row in session.query("SELECT LAST f, b, t, n FROM root.new.* LIMIT 2 OFFSET 1")]
    with Session([node.client_address], dialect="2020") as old:
        assert 1 == len(list(old.query("SELECT LAST * FROM root.new SLIMIT 1")))
