"""`Session.insert_table`: rows of many devices with typed values, from tables of any length."""

from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables import blocks
from iotdb_cluster.errors import PathIllegal, RowsRefused, ValueRefused
from iotdb_cluster.types.schema import DataType


@pytest.fixture
def session(node: Any) -> Any:
    with Session([node.client_address]) as found:
        yield found


def rows_of(session: Session, sql: str) -> list[tuple[Any, ...]]:
    return [tuple(row) for row in session.query(sql)]


def test_an_arrow_table_is_written_with_the_types_of_its_columns(session: Session) -> None:
    table = pa.table(
        {
            "host": pa.array(["b", "a", "b", "a.c"]).dictionary_encode(),
            "time": [1, 1, 2, 1],
            "temperature": [1.5, None, float("nan"), 2.0],
            "count": pa.array([1, 2, None, 4], pa.int32()),
            "is on": [True, False, None, None],
            "name": ["é", None, "", "x"],
        }
    )
    assert 11 == session.insert_table(table, device="host", prefix="root.types")
    first, second = rows_of(session, "select temperature, count, `is on`, name from root.types.b")
    assert (1, 1.5, 1, True, "é") == first
    assert np.isnan(second[1]) and (None, None, "") == second[2:]
    assert [(1, 2.0, 4)] == rows_of(session, "select temperature, count from root.types.`a.c`")
    assert [(1, 2, False)] == rows_of(session, "select count, `is on` from root.types.a")


def test_a_long_table_goes_out_in_parts_and_says_how_far_it_is(
    session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocks, "BLOCK_BYTES", 50_000)
    count = 10_000
    frame = pd.DataFrame(
        {
            "device": [f"root.long{number % 3}.d{number % 50}" for number in range(count)],
            "time": np.arange(count),
            "v": np.arange(count) * 0.5,
        }
    )
    seen: list[int] = []
    assert count == session.insert_table(frame, on_progress=seen.append)
    assert len(seen) > 3 and sorted(seen) == seen and count == seen[-1]
    (found,) = rows_of(session, "select count(v), max_value(v) from root.long1.d1")
    mine = frame[frame.device == "root.long1.d1"]
    assert (len(mine), mine.v.max()) == tuple(found[-2:])


def test_numpy_columns_overwrite_what_was_there(session: Session) -> None:
    for offset in (0, 10):
        columns = {"device": ["a", "b"] * 5, "time": np.repeat(np.arange(5), 2), "v": np.arange(10) + offset}
        assert 10 == session.insert_table(columns, prefix="root.numpy")
    assert [(time, 10 + 2 * time) for time in range(5)] == rows_of(session, "select v from root.numpy.a")


def test_rows_that_do_not_suit_their_series_are_named_and_the_others_written(session: Session) -> None:
    session.create_timeseries("root.odd.b.v", DataType.TEXT)
    with pytest.raises(RowsRefused, match="root.odd.b.v is TEXT") as refused:
        session.insert_table(
            {"device": ["a", "b", "c", "b"], "time": [1, 2, 3, 4], "v": [1, 2, 3, 4]}, prefix="root.odd"
        )
    assert [1, 3] == list(refused.value.errors)
    assert [(1, 1)] == rows_of(session, "select v from root.odd.a")
    assert [(3, 3)] == rows_of(session, "select v from root.odd.c")


@pytest.mark.parametrize(
    ("columns", "error"),
    [
        ({"time": [1], "v": [1]}, ValueRefused),
        ({"device": ["a"], "v": [1]}, ValueRefused),
        ({"device": ["a"], "time": [1]}, ValueRefused),
        ({"device": [None], "time": [1], "v": [1]}, ValueRefused),
        ({"device": ["a"], "time": ["noon"], "v": [1]}, ValueRefused),
        ({"device": ["a"], "time": [1], "v": [[1]]}, ValueRefused),
        ({"device": ["\n"], "time": [1], "v": [1]}, PathIllegal),
    ],
)
def test_a_table_that_can_not_be_written_is_refused_before_it_is_sent(
    session: Session, columns: dict[str, Any], error: type[Exception]
) -> None:
    with pytest.raises(error):
        session.insert_table(columns, prefix="root.refused")
