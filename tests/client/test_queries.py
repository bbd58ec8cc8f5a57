"""What a session asks of a real node, and the tables it gives and takes."""

import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from iotdb_cluster import DataWarning
from iotdb_cluster.client import result as results
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.arrow import with_blob_texts
from iotdb_cluster.errors import CommandRefused, RequestError, RowsRefused, StatusError, ValueRefused
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.server.query.cursors import OpenQuery
from iotdb_cluster.types.schema import DataType
from tests.client.rig import client_ports
from tests.nodes.rig import RunningNode

ROWS = 25
TYPES = ["BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE", "TEXT"]


@pytest.fixture(scope="module", autouse=True)
def session(node: RunningNode) -> Iterator[Session]:
    with Session([node.client_address]) as opened:
        numbers = np.arange(ROWS)
        opened.insert_tablet(
            "root.q.d",
            ["b", "i", "l", "f", "d", "t"],
            TYPES,
            numbers * 10,
            [numbers % 2 == 0, numbers, numbers * 2**40, numbers / 4, numbers / 8, [f"é{n}" for n in numbers]],
        )
        opened.insert_tablet("root.q.d", ["gappy"], ["INT32"], [5, 10], [[1, 2]])
        yield opened


def test_a_query_gives_typed_rows_page_by_page(session: Session) -> None:
    result = session.query("SELECT b, i, l, f, d, t FROM root.q.d", fetch_size=10)
    assert tuple(f"root.q.d.{name}" for name in "bilfdt") == result.columns
    assert tuple(DataType[name] for name in TYPES) == result.types
    assert result.has_time
    pages = list(result.pages())
    assert [10, 10, 5] == [len(page) for page in pages]
    assert ["bool", "int32", "int64", "float32", "float64", "object"] == [
        column.values.dtype.name for column in pages[0].columns
    ]
    assert [30, 3 * 2**40, 0.75, "é3"] == [pages[0].times[3], *(pages[0].columns[at].values[3] for at in (2, 3, 5))]


@pytest.mark.slow
def test_plain_rows_need_no_import_of_pandas(session: Session, node: RunningNode) -> None:
    """It takes half a second, which is most of the time of a short script."""
    script = (
        f"import sys; from iotdb_cluster import Session; session = Session([{node.client_address!r}]).open();"
        "print(list(session.query('SELECT count(i) FROM root.q.d')), 'pandas' in sys.modules)"
    )
    assert f"[({ROWS},)] False\n" == subprocess.check_output([sys.executable, "-c", script], text=True)


def test_a_repeated_statement_sees_each_change_of_its_series(session: Session) -> None:
    def last_values() -> list[Any]:
        result = session.query("SELECT last_value(s) FROM root.again.*, root.again.d0")
        (row,) = result
        return [value for _, value in sorted(zip(result.columns[:-1], row, strict=False))]

    for device in range(8):
        session.insert_row(f"root.again.d{device}", 1, ["s"], [device])
    assert [*range(8)] == last_values() == last_values()
    session.insert_row("root.again.d3", 2, ["s"], [30])
    session.insert_row("root.again.d8", 2, ["s"], [8])
    assert [0, 1, 2, 30, 4, 5, 6, 7, 8] == last_values()
    session.execute("DELETE FROM root.again.d3.s WHERE time <= 2")
    session.execute("DELETE TIMESERIES root.again.d8.s")
    session.insert_row("root.again.d8", 1, ["s"], ["text"])
    assert [0, 1, 2, None, 4, 5, 6, 7, "text"] == last_values()
    session.execute("DELETE STORAGE GROUP root.again")
    for device in range(6):
        session.set_storage_group(f"root.again.d{device}")
        session.insert_row(f"root.again.d{device}", 1, ["s"], [-device])
    assert [0, -1, -2, -3, -4, -5] == last_values()


def test_iteration_gives_python_values_and_none_for_gaps(session: Session) -> None:
    rows = list(session.query("SELECT gappy, i FROM root.q.d WHERE time <= 10", fetch_size=2))
    assert [(0, None, 0), (5, 1, None), (10, 2, 1)] == rows
    assert all(type(value) in (int, type(None)) for row in rows for value in row)


def test_a_label_that_is_there_twice_stands_twice_in_each_row(session: Session) -> None:
    result = session.query("SELECT i, f, i FROM root.q.d WHERE time = 20")
    assert [(20, 2, 0.5, 2)] == list(result)
    assert 3 == session.query("SELECT i, i FROM root.q.d").to_arrow().num_columns


def test_a_result_without_times_gives_only_its_columns(session: Session) -> None:
    result = session.query("SELECT count(i), max_value(d) FROM root.q.d")
    assert not result.has_time
    assert [(ROWS, 3.0)] == list(result)
    assert ["count(root.q.d.i)"] == session.query("SELECT count(i) FROM root.q.d").to_arrow().column_names


def test_series_that_are_not_aligned_are_put_side_by_side(session: Session) -> None:
    with Session([session.node], dialect="2020") as old:
        result = old.query("SELECT gappy, i FROM root.q.d WHERE time <= 10 DISABLE ALIGN", fetch_size=1)
        assert [(0, None, 0), (5, 1, None), (10, 2, 1)] == list(result)


def test_what_was_written_from_arrow_comes_back_as_arrow(session: Session) -> None:
    table = pa.table(
        {
            "Time": pa.array([1, 2, 3], pa.timestamp("ms", "UTC")),
            "x": pa.array([1.5, None, -0.0]),
            "y": pa.array(["a", None, "c"]),
            "z": pa.array([None, 7, None], pa.int16()),
            "none": pa.array([None] * 3, pa.int32()),
        }
    )
    assert 5 == session.insert_tablet("root.q.arrow", table)
    back = session.query("SELECT x, y, z FROM root.q.arrow").to_arrow()
    assert ["Time", "root.q.arrow.x", "root.q.arrow.y", "root.q.arrow.z"] == back.column_names
    wanted = table.drop_columns(["none"]).set_column(3, "z", table["z"].cast(pa.int32()))
    assert wanted.to_pydict() == dict(zip(["Time", "x", "y", "z"], back.to_pydict().values(), strict=True))


def test_what_was_written_from_pandas_comes_back_as_pandas(session: Session) -> None:
    times = pd.date_range("2024-01-01", periods=3, freq="h", tz="Europe/Berlin")
    frame = pd.DataFrame({"t": [20.5, np.nan, 21.0], "ok": [True, False, True]}, index=times)
    assert 5 == session.insert_tablet("root.q.pandas", frame)
    back = session.query("SELECT t, ok FROM root.q.pandas").to_pandas()
    assert list(times.tz_convert("UTC")) == list(back.index)
    assert [20.5, 21.0] == back["root.q.pandas.t"].dropna().tolist()


def test_whole_numbers_in_a_table_are_converted_to_the_type_of_their_series(session: Session) -> None:
    session.create_timeseries("root.q.whole.s", DataType.DOUBLE)
    frame = pd.DataFrame({"time": [1, 2], "s": [20, 21]})
    assert 2 == session.insert_tablet("root.q.whole", frame)
    assert [(1, 20.0), (2, 21.0)] == list(session.query("SELECT s FROM root.q.whole"))
    with pytest.raises(StatusError, match="is DOUBLE, the tablet has INT64 values"):
        session.insert_tablet("root.q.whole", ["s"], ["INT64"], [3], [[22]])


def test_rows_of_a_table_that_do_not_suit_their_series_are_refused_alone(session: Session) -> None:
    session.create_timeseries("root.q.alone.s", DataType.TEXT)
    table = pa.table({"time": [1, 2, 3], "s": [1, None, 3], "t": [1, 2, 3]})
    with pytest.raises(RowsRefused, match="2 of 3 rows, the first is row 0: root.q.alone.s is TEXT") as refused:
        session.insert_tablet("root.q.alone", table)
    assert [0, 2] == list(refused.value.errors)
    assert [(2, 2)] == list(session.query("SELECT t FROM root.q.alone"))


def test_quotes_around_a_column_name_are_not_part_of_it(session: Session) -> None:
    session.insert_tablet("root.q.quotes", pa.table({"time": [1], "`oil level`": [1]}))
    session.insert_table({"time": [2], "device": ["quotes"], "`oil level`": [2]}, prefix="root.q")
    assert [(1, 1), (2, 2)] == list(session.query("SELECT `oil level` FROM root.q.quotes"))


@pytest.mark.parametrize(
    "table",
    [
        pd.DataFrame({"time": [1, 2], "a": [1.0, 2.0], "b": [None, None]}),
        pa.table({"time": [1, 2], "a": [1.0, 2.0], "b": pa.nulls(2)}),
        pa.table({"time": [1, 2], "a": [1.0, 2.0], "b": pa.nulls(2, pa.binary())}),
    ],
)
def test_a_column_without_any_value_is_left_out(session: Session, table: Any) -> None:
    assert 2 == session.insert_tablet("root.q.empty", table)
    assert ["root.q.empty.a"] == session.paths("root.q.empty")


class Exported:
    """A table of another library, such as Polars."""

    def __init__(self, table: pa.Table) -> None:
        self._table = table

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self._table.__arrow_c_stream__(requested_schema)


def test_tables_of_other_libraries_are_taken(session: Session) -> None:
    texts = pa.array(["a", "b"], pa.string_view())
    codes = pa.DictionaryArray.from_arrays(pa.array([0, 1], pa.uint32()), texts)
    table = Exported(pa.table({"time": [1, 2], "device": texts, "t": texts, "c": codes}))
    assert 4 == session.insert_table(table, prefix="root.q.other")
    assert [("b", "b")] == [row[1:] for row in session.query("SELECT t, c FROM root.q.other.b")]
    assert 6 == session.insert_tablet("root.q.others", table)


HOURS = pd.date_range("2024-01-01", periods=2, freq="h", tz="UTC")
READINGS = pd.DataFrame({"device": ["a", "a"], "v": [1.0, 2.0]}, index=HOURS)


@pytest.mark.parametrize(
    ("frame", "time"),
    [
        (READINGS, None),
        (READINGS.rename_axis("at"), "at"),
        (READINGS.rename_axis("at").reset_index().set_index("device"), "at"),
        (READINGS.groupby(["device", pd.Grouper(freq="h")]).mean(), None),
        (READINGS.rename_axis("at").groupby(["at", "device"]).mean(), None),
        (READINGS.rename_axis("at").groupby(["at", "device"]).mean(), "at"),
        (pd.concat({"a": READINGS[["v"]]}, names=["device"]), None),
        (pd.concat({"a": READINGS.rename_axis("time").reset_index()[["time", "v"]]}, names=["device"]), None),
    ],
)
def test_times_and_devices_may_be_in_the_index(session: Session, frame: pd.DataFrame, time: str | None) -> None:
    assert 2 == session.insert_table(frame, prefix="root.q.levels", time=time)
    back = session.query("SELECT v FROM root.q.levels.a").to_pandas()
    assert ([1.0, 2.0], list(HOURS)) == (back.iloc[:, 0].tolist(), list(back.index))
    assert ["root.q.levels.a.v"] == session.paths("root.q.levels")
    session.execute("DELETE TIMESERIES root.q.levels.a.v")


@pytest.mark.parametrize(
    ("frame", "match"),
    [
        (pd.DataFrame([[1, 1, 2]], columns=["time", "a", "a"]), "columns must differ.*: a, a"),
        (pd.DataFrame({"time": [1], "a": pd.to_timedelta(["1s"])}), "a: no series holds .*total_seconds"),
        (pd.DataFrame({"time": ["2024-01-01T10:00"], "a": [1]}), "time: .*pandas.to_datetime"),
        (pd.DataFrame({"a": [1]}, pd.period_range("2024-01", periods=1, freq="M")), "Time: .*to_timestamp"),
        ({"time": [1], "a": np.array([2**63], np.uint64)}, "a: an integer is too large for INT64"),
        ({"time": [1, 2], "a": [0.5, 2**53 + 1]}, "a: an integer is too large for double"),
        ({"time": [1, 2], "a": {0.5, 1.5}}, "a: a column is a list, an array or a Series, not set"),
        ({"time": [1], "a": np.zeros((1, 2))}, "a: a column has one dimension"),
        ({"time": np.array([2**62], "datetime64[10s]"), "a": [1]}, "time: some times .* do not fit"),
        ({"time": [1], "a": np.array(["10000-01-01"], "datetime64[D]")}, "a: a DATE is in the years 1 to 9999"),
        (pd.DataFrame({"time": [1, 2], "a": [1, "x"]}), "a: .* values of int and str: convert"),
        (pd.DataFrame({"time": [1, 2], "a": ["x", 1]}), "a: .* values of int and str: convert"),
        (pd.DataFrame({"time": [1, 2], "a": [1, 2**70]}), "too large"),
        (pd.DataFrame({"a": [1]}, index=pd.MultiIndex.from_tuples([("a", 1)], names=["x", "y"])), "among x, y, a"),
        ({"time": [1, 2], "a": [1]}, "a has 1 values for 2 times"),
        (pd.Series([1, 2]), "the Series has no name"),
    ],
)
def test_a_table_that_cannot_be_converted_is_refused_with_the_reason(session: Session, frame: Any, match: str) -> None:
    with pytest.raises(ValueRefused, match=match):
        session.insert_tablet("root.q.bad", frame)


def test_only_large_integers_beside_gaps_need_a_type_of_pandas(session: Session) -> None:
    large = 2**53 + 1
    table = pa.table({"time": [1, 2], "large": [large, None], "small": [1, None], "full": [large, large]})
    session.insert_tablet("root.q.large", table)
    frame = session.query("SELECT large, small, full, large FROM root.q.large").to_pandas()
    assert ["Int64", "float64", "int64", "Int64"] == [str(dtype) for dtype in frame.dtypes]
    assert large == frame.iloc[0, 0] == frame.iloc[0, 3]


@pytest.mark.parametrize(
    ("table", "match"),
    [
        (pa.table({"x": [1]}), "no column Time or time among x$"),
        (pa.table({"time": [1], "x": [[1]]}), "x: no series holds values of type list"),
        (pa.table({"time": ["1"], "x": [1]}), "time: times are timestamps or integers"),
        (pa.table({"time": pa.array([None], pa.int64()), "x": [1]}), "time: 1 row without a value"),
        ([1, 2], "not list"),
    ],
)
def test_a_table_that_cannot_be_written_is_refused_by_name(session: Session, table: object, match: str) -> None:
    with pytest.raises(ValueRefused, match=match):
        session.insert_tablet("root.q.bad", table)  # type: ignore[call-overload]


def test_columns_and_a_table_are_not_mixed(session: Session) -> None:
    with pytest.raises(ValueRefused, match="takes measurements, data_types, times and columns"):
        session.insert_tablet("root.q.bad", ["x"], ["INT32"])  # type: ignore[call-overload]
    table = pa.table({"time": [1], "x": [1]})
    with pytest.raises(ValueRefused, match="brings its own types, times and columns"):
        session.insert_tablet("root.q.bad", table, ["INT32"], [1], [[1]])  # type: ignore[call-overload]
    with pytest.raises(ValueRefused, match="is a DataFrame, a pyarrow.Table or a dict of columns, not list"):
        session.insert_tablet("root.q.bad", ["x"])  # type: ignore[call-overload]
    assert 2 == session.insert_tablet("root.q.counted", ["x", "y"], ["INT32", "TEXT"], [1], [[1], ["a"]])


def test_a_query_that_a_call_waits_for_is_cancelled_on_the_node(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, enough = threading.Event(), threading.Event()

    async def endless(self: OpenQuery, count: int, max_bytes: int) -> Any:
        begun.set()
        while not enough.wait(0.01):
            self.context.check()
        raise RequestError("nobody ended the query")

    with Session([node.client_address]) as session:
        monkeypatch.setattr(OpenQuery, "page", endless)
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(session.query, "SELECT i FROM root.q.d")
            assert begun.wait(30)
            session.cancel()
            try:
                with pytest.raises(StatusError, match="the session was closed"):
                    waiting.result(30)
            finally:
                enough.set()
        monkeypatch.undo()
        assert ROWS == len(session.query("SELECT i FROM root.q.d").read())


def test_execute_carries_out_everything(session: Session) -> None:
    assert session.execute("CREATE TIMESERIES root.q.made.s WITH DATATYPE=INT32, ENCODING=RLE") is None
    assert session.execute("INSERT INTO root.q.made(timestamp, s) VALUES(1, 5)") is None
    result = session.execute("SELECT s FROM root.q.made")
    assert result is not None
    assert [(1, 5)] == list(result)
    assert ["root.q.made.s"] == session.paths("root.q.made")
    with pytest.raises(StatusError, match="line 1, column 1") as caught:
        session.query("SELCT 1")
    assert 401 == caught.value.number


def test_a_batch_says_which_statement_failed(session: Session) -> None:
    with pytest.raises(RowsRefused) as caught:
        session.execute_batch(
            ["INSERT INTO root.q.batch(timestamp, s) VALUES(1, 5)", "nonsense", "SELECT s FROM root.q.batch"]
        )
    assert {1: 401, 2: 405} == {at: int(error.code) for at, error in caught.value.errors.items()}
    assert [(1, 5)] == list(session.query("SELECT s FROM root.q.batch"))


def test_another_call_may_come_between_the_pages(session: Session) -> None:
    rows = iter(session.query("SELECT i FROM root.q.d", fetch_size=2))
    first = next(rows)
    session.insert_row("root.q.between", 1, ["s"], [1])
    assert [(10 * n, n) for n in range(ROWS)] == [first, *rows]


def test_a_result_that_is_closed_early_is_forgotten_by_the_node(session: Session) -> None:
    with session.query("SELECT i FROM root.q.d", fetch_size=1) as result:
        assert (0, 0) == next(iter(result))
    with pytest.warns(DataWarning, match="closed before its end"):
        assert [] == list(result.pages())


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The calls of the test's own thread from now on: nodes of other tests may run beside it, and call each other."""
    sent: list[str] = []
    send = ThriftClient.send
    mine = threading.get_ident()

    def noting(self: ThriftClient, method: str, args: Sequence[Any], timeout_ms: int) -> int:
        if threading.get_ident() == mine:
            sent.append(method)
        return send(self, method, args, timeout_ms)

    monkeypatch.setattr(ThriftClient, "send", noting)
    return sent


def test_a_small_result_takes_one_call(session: Session, calls: list[str]) -> None:
    with session.query("SELECT i FROM root.q.d WHERE time < 20") as result:
        assert [(0, 0), (10, 1)] == list(result)
        assert [] == list(result.pages())
    with session.query("SELECT i FROM root.q.d WHERE time < 20") as unread:
        pass
    with pytest.warns(DataWarning, match="closed before its end"):
        assert [] == list(unread)
    assert ["query", "query"] == calls


def test_a_table_goes_out_in_parts_of_at_most_rows_max(session: Session, calls: list[str]) -> None:
    table = pa.table({"time": range(5), "v": range(5)})
    assert 5 == session.insert_tablet("root.q.parts", table, rows_max=2)
    assert ["insertBlocks"] * 3 == calls
    assert [(n, n) for n in range(5)] == list(session.query("SELECT v FROM root.q.parts"))
    with pytest.raises(ValueRefused, match="rows_max is at least 1, not 0"):
        session.insert_tablet("root.q.parts", table, rows_max=0)


def test_a_node_tells_its_properties(session: Session) -> None:
    found = session.properties()
    assert ("0.10.0-SNAPSHOT", ("max_time", "min_time"), "ms") == (
        found.version,
        found.time_aggregations,
        found.timestamp_precision,
    )


def test_rows_are_written_while_another_thread_imports_pandas(
    session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A module is in `sys.modules` before it has its classes."""
    monkeypatch.setitem(sys.modules, "pandas", ModuleType("pandas"))
    assert 1 == session.insert_tablet("root.q.racing", ["v"], ["INT32"], np.array([1]), [np.array([1])])
    with pytest.raises(ValueRefused, match="not list"):
        session.insert_tablet("root.q.racing", ["v"])


def test_a_full_page_may_be_followed_by_another_one(session: Session, calls: list[str]) -> None:
    assert 20 == len(session.query("SELECT i FROM root.q.d WHERE time < 200", fetch_size=10).read())
    assert ["query", "fetchResults", "fetchResults"] == calls


def test_a_query_goes_on_at_the_next_node(node: RunningNode) -> None:
    with client_ports(1) as (_, servers):
        dead = servers[0].address
    with Session([dead, node.client_address]) as session:
        assert [(0,)] == list(session.query("SELECT count(i) FROM root.q.d WHERE time < 0"))


def test_pages_that_are_lost_are_asked_again_only_while_none_was_handed_out(node: RunningNode) -> None:
    with Session([node.client_address]) as session:
        result = session.query("SELECT i FROM root.q.d", fetch_size=10)
        session.drop()
        assert ROWS == len(result.read())
        result = session.query("SELECT i FROM root.q.d", fetch_size=10)
        pages = result.pages()
        next(pages)
        session.drop()
        with pytest.raises(RequestError):
            list(pages)


def test_pandas_is_asked_for_by_name_where_it_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(name: str) -> None:
        raise ImportError(name)

    monkeypatch.setattr(results, "import_module", missing)
    with pytest.raises(CommandRefused, match="this needs pandas: pip install pandas"):
        results.import_optional("pandas")


def test_a_blob_that_is_no_text_comes_as_bytes(node: RunningNode) -> None:
    with Session([node.client_address], dialect="current") as session:
        session.execute("CREATE TIMESERIES root.blobs.plc.raw BLOB")
        session.execute("INSERT INTO root.blobs.plc(time, raw) VALUES (1, 'grün'), (2, X'01ff80')")
        select = "SELECT raw FROM root.blobs.plc"
        assert [(1, "grün"), (2, b"\x01\xff\x80")] == list(session.query(select))
        table = session.query(select).to_arrow()
        assert ["grün".encode(), b"\x01\xff\x80"] == table.column(1).to_pylist()
        assert ["grün", "0x01ff80"] == with_blob_texts(table).column(1).to_pylist()
        assert ["grün"] == session.query(f"{select} WHERE time = 1").to_arrow().column(1).to_pylist()


def test_a_value_of_a_wrong_type_refuses_only_its_row_of_an_insert(node: RunningNode) -> None:
    with Session([node.client_address], dialect="current") as session:
        session.execute("CREATE TIMESERIES root.quoted.d.n INT32")
        with pytest.raises(StatusError, match="data type is not consistent"):
            session.execute("INSERT INTO root.quoted.d(time, m, n) VALUES (1, 1.5, 1), (2, 2.5, '2'), (3, 3.5, null)")
        assert [(1, 1.5, 1), (3, 3.5, None)] == list(session.query("SELECT m, n FROM root.quoted.d"))
