"""A session never drops a value behind a success, within a call or between two. `tests/apps` has each method."""

import itertools
from datetime import UTC, datetime, timedelta

import numpy as np
import pandas as pd
import pytest

import iotdb_cluster
from iotdb_cluster import Session
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, RowsRefused, ValueRefused

START = datetime(2025, 3, 5, 8, tzinfo=UTC)
T = 1_741_161_600_000
_NUMBERS = itertools.count()


def at(microseconds):
    return START + timedelta(microseconds=microseconds)


@pytest.fixture(params=["current", "2020"])
def session(node, request):
    with Session([node.client_address], dialect=request.param, time_zone="UTC") as opened:
        yield opened


@pytest.fixture
def device():
    return f"root.collisions.d{next(_NUMBERS)}"


def values_of(session, device):
    return [value for _, value in session.query(f"SELECT v FROM {device}")] if session.paths(device) else []


WRITES = {
    "row": lambda s, d, time, v, **options: s.insert_row(d, time, ["v"], [v], **options),
    "rows": lambda s, d, time, v, **options: s.insert_rows([(d, time, ["v"], [v])], **options),
    "tablet": lambda s, d, time, v, **options: s.insert_tablet(d, ["v"], ["DOUBLE"], [time], [[v]], **options),
    "frame": lambda s, d, time, v, **options: s.insert_tablet(d, {"time": [time], "v": [v]}, **options),
    "table": lambda s, d, time, v, **options: s.insert_table({"device": [d], "time": [time], "v": [v]}, **options),
}


@pytest.mark.parametrize(("first", "second"), list(itertools.product(WRITES, repeat=2)))
def test_a_call_collides_with_the_latest_value_of_any_method(node, device, first, second):
    first, second = WRITES[first], WRITES[second]
    with Session([node.client_address]) as session:
        first(session, device, T, 0.5)
        second(session, device, at(1), 0.5)
        with pytest.raises(
            ValueRefused, match=f"{device}.v at .* this session has written.*keep_all.*--precision us.*keep_last"
        ):
            second(session, device, at(2), 1.5)
        assert [0.5] == values_of(session, device)
        second(session, device, at(2), 1.5, keep_last=True)
        first(session, device, at(2), 2.5)
        assert [2.5] == values_of(session, device)


def insert(device, time, value):
    return f"INSERT INTO {device}(time, v) VALUES ({time.isoformat()}, {value})"


STATEMENTS = {
    "alone": lambda s, *row: s.execute(insert(*row)),
    "batch": lambda s, *row: s.execute_batch([insert(*row)]),
}


@pytest.mark.parametrize(("method", "statement"), list(itertools.product(["row", "frame"], STATEMENTS)))
@pytest.mark.parametrize("order", [1, -1])
def test_inserts_and_write_methods_collide_with_each_other(session, device, method, statement, order):
    first, second = [WRITES[method], STATEMENTS[statement]][::order]
    first(session, device, at(1), 0.5)
    first(session, f"{device}_other", at(1), 0.5)
    with pytest.raises(ValueRefused, match=f"{device}.v at .* this session has written"):
        second(session, device, at(2), 1.5)
    second(session, device, at(2), 0.5)
    second(session, device, at(0), 2.5)
    assert [2.5] == values_of(session, device)


@pytest.mark.parametrize("statement", STATEMENTS)
def test_a_refused_insert_blocks_no_write_method(session, device, statement):
    session.execute(insert(device, at(-1_000), 0.5))
    with pytest.raises(RequestError):
        STATEMENTS[statement](session, device, at(1), "'wrong'")
    session.insert_row(device, at(2), ["v"], [1.5])
    assert [0.5, 1.5] == values_of(session, device)


def test_each_series_of_a_table_keeps_its_own_latest_value(session, device):
    table = {
        "device": ["a", "b", "a", "b"],
        "time": [at(9_001), at(1), at(1), at(5_001)],
        "v": [None, 1.5, 2.5, 3.5],
        "text": ["x", "y", "z", None],
    }
    session.insert_table(table, prefix=device)
    for name, microseconds, measurement, same in [("a", 2, "v", 2.5), ("b", 5_002, "v", 3.5), ("b", 2, "text", "y")]:
        with pytest.raises(ValueRefused, match="this session has written"):
            session.insert_row(f"{device}.{name}", at(microseconds), [measurement], [same * 2])
        session.insert_row(f"{device}.{name}", at(microseconds), [measurement], [same])
    session.insert_row(f"{device}.a", at(9_002), ["v"], [4.5])


def test_the_memory_does_not_change_with_the_lists_and_arrays_of_the_caller(session, device):
    row, column = [0.5], np.array([0.5])
    session.insert_row(f"{device}.row", at(1), ["v"], row)
    session.insert_rows([(f"{device}.rows", at(1), ["v"], row)])
    session.insert_tablet(f"{device}.tablet", ["v"], ["DOUBLE"], [at(1)], [column])
    session.insert_tablet(f"{device}.table", {"time": [at(1)], "v": column})
    row[0] = column[0] = 1.5
    for name in ("row", "rows", "tablet", "table"):
        with pytest.raises(ValueRefused, match="this session has written"):
            session.insert_row(f"{device}.{name}", at(2), ["v"], row)


def test_a_refused_value_blocks_no_later_one(session, device):
    session.insert_row(device, at(-1), ["v"], [0.5])
    for write in (WRITES["row"], WRITES["rows"], WRITES["frame"]):
        with pytest.raises(RequestError):
            write(session, device, at(1), "wrong")
    session.insert_row(device, at(2), ["v"], [1.5])
    with pytest.raises(RowsRefused):
        session.execute_batch([f"INSERT INTO {device}(time, v) VALUES ({at(1_001).isoformat()}, 'wrong')"])
    session.execute(f"INSERT INTO {device}(time, v) VALUES ({at(1_002).isoformat()}, 2.5)")
    assert [0.5, 1.5, 2.5] == values_of(session, device)


def test_a_call_may_keep_the_last_of_its_values(session, device):
    fast = pd.Series(np.arange(20) + 0.5, pd.date_range(START, periods=20, freq="100us"), name="v")
    session.insert_tablet(device, fast, keep_last=True)
    assert [9.5, 19.5] == values_of(session, device)


@pytest.mark.parametrize("columns_and_time", ["(v) VALUES (", "(time, v) VALUES (now(), "])
def test_single_inserts_without_a_time_get_free_timestamps(session, device, monkeypatch, columns_and_time):
    monkeypatch.setattr("iotdb_cluster.server.query.node_parts.NodeParts.now", lambda _: T)
    for number in range(5):
        session.execute(f"INSERT INTO {device}{columns_and_time}{number // 2}.5)")
    assert [(T + number, number // 2 + 0.5) for number in range(5)] == list(session.query(f"SELECT v FROM {device}"))


def test_a_time_relative_to_now_is_not_moved_and_replaces_nothing(session, device, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.query.node_parts.NodeParts.now", lambda _: T)
    session.execute(f"INSERT INTO {device}(time, v) VALUES (now() - 1s, 0.5)")
    with pytest.raises(RequestError, match="this session has written"):
        session.execute(f"INSERT INTO {device}(time, v) VALUES (now() - 1s, 1.5)")
    assert [(T - 1_000, 0.5)] == list(session.query(f"SELECT v FROM {device}"))


@pytest.mark.parametrize("columns_and_time", ["(v) VALUES (", "(time, v) VALUES (now(), "])
def test_the_rows_of_executemany_without_a_time_get_consecutive_timestamps(
    session, device, monkeypatch, columns_and_time
):
    monkeypatch.setattr("iotdb_cluster.server.query.node_parts.NodeParts.now", lambda _: T)
    monkeypatch.setattr("iotdb_cluster.client.dbapi.BATCH_STATEMENTS", 4)
    values = [number // 2 + 0.5 for number in range(10)]
    iotdb_cluster.Connection(session).cursor().executemany(f"INSERT INTO {device}{columns_and_time}?)", zip(values))
    assert list(enumerate(values, T)) == list(session.query(f"SELECT v FROM {device}"))


def test_nan_from_pandas_is_a_gap_in_dbapi(node, device):
    frame = pd.DataFrame({"v": [0.5, np.nan], "w": [1.5, 2.5]}, [T, T + 1])
    with iotdb_cluster.connect([node.client_address]) as connection:
        cursor = connection.cursor().executemany(
            f"INSERT INTO {device}(time, v, w) VALUES (?, ?, ?)", frame.itertuples()
        )
        assert [(T, 0.5, 1.5), (T + 1, None, 2.5)] == cursor.execute(f"SELECT v, w FROM {device}").fetchall()


FLOAT_SECONDS = pd.to_datetime(T / 1_000 + np.arange(20) / 1_000, unit="s", utc=True).as_unit("ns")
TABLES = {
    "frame": lambda s, d, frame: s.insert_tablet(d, frame),
    "local frame": lambda s, d, frame: s.insert_tablet(d, frame.tz_localize(None)),
    "rows": lambda s, d, frame: s.insert_rows([(d, time, ["v"], [v]) for time, v in frame.itertuples()]),
    "row": lambda s, d, frame: [s.insert_row(d, time.to_datetime64(), ["v"], [v]) for time, v in frame.itertuples()],
    "dbapi": lambda s, d, frame: (
        iotdb_cluster.Connection(s).cursor().executemany(f"INSERT INTO {d}(time, v) VALUES (?, ?)", frame.itertuples())
    ),
}


@pytest.mark.parametrize("write", TABLES)
def test_times_from_floating_point_seconds_get_their_millisecond(node, device, write):
    assert (FLOAT_SECONDS.asi8 % 10**6 > 999_000).any()
    times = FLOAT_SECONDS.append(pd.DatetimeIndex([at(30_999)]).as_unit("ns"))
    with Session([node.client_address], time_zone="UTC") as session:
        TABLES[write](session, device, pd.DataFrame({"v": np.arange(21.0)}, times))
        assert [*range(20), 30] == [time - T for time, _ in session.query(f"SELECT v FROM {device}")]


def test_a_time_that_is_rounded_up_stays_in_the_second_of_two_hours(node, device):
    time = pd.Timestamp(year=2025, month=10, day=26, hour=2, minute=30, microsecond=999, nanosecond=900, fold=1)
    with Session([node.client_address], time_zone="Europe/Berlin") as session:
        session.insert_row(device, time, ["v"], [0.5])
        assert [(1_761_442_200_001, 0.5)] == list(session.query(f"SELECT v FROM {device}"))


DELETIONS = {
    "points": lambda s, d: s.execute(f"DELETE FROM {d}.v WHERE time <= {T}"),
    "series": lambda s, d: s.execute_batch([f"DELETE TIMESERIES {d}.v"]),
    "method": lambda s, d: s.delete_data(f"{d}.v", T),
}


@pytest.mark.parametrize("deletion", DELETIONS)
@pytest.mark.parametrize("write", [WRITES["row"], WRITES["frame"], STATEMENTS["alone"]], ids=["row", "frame", "insert"])
def test_a_deleted_value_collides_with_nothing_and_the_others_still_do(node, device, write, deletion):
    with Session([node.client_address], time_zone="UTC") as session:
        write(session, device, at(1), 0.5)
        write(session, f"{device}_other", at(1), 0.5)
        DELETIONS[deletion](session, device)
        write(session, device, at(2), 1.5)
        assert [1.5] == values_of(session, device)
        for written in (device, f"{device}_other"):
            with pytest.raises(RequestError, match="this session has written"):
                write(session, written, at(3), 2.5)


@pytest.mark.parametrize("method", WRITES)
def test_keep_all_moves_the_row_of_a_call_and_says_so(node, device, method):
    with Session([node.client_address]) as session:
        for value in (0.5, 1.5, 1.5, 0.5):
            WRITES[method](session, device, T, value, keep_all=True)
        assert "moved 1 row to free timestamps, by up to 2 ms" in session.warning
        assert [(T, 0.5), (T + 1, 1.5), (T + 2, 0.5)] == list(session.query(f"SELECT v FROM {device}"))


@pytest.mark.parametrize("method", WRITES)
def test_keep_all_keeps_a_value_that_newer_ones_have_followed(node, device, method):
    with Session([node.client_address], keep_all=True) as session:
        session.insert_tablet(device, {"time": [T, T + 5_000], "v": [0.5, 1.5]})
        for _ in range(2):
            WRITES[method](session, device, T, 2.5)
        assert [(T, 0.5), (T + 1, 2.5), (T + 5_000, 1.5)] == list(session.query(f"SELECT v FROM {device}"))


def test_keep_all_sees_the_points_of_a_series_that_is_granted_by_itself(node, device):
    with Session([node.client_address]) as session:
        session.insert_row(device, T + 1, ["v", "hidden"], [0.5, 0.5])
        session.execute("CREATE USER of_one_series 'a long password'")
        session.execute(f"GRANT READ_DATA, WRITE_DATA ON {device}.v TO USER of_one_series")
    with Session([node.client_address], "of_one_series", "a long password", keep_all=True) as session:
        session.execute(f"INSERT INTO {device}(time, v) VALUES ({T}, 1.5), ({T}, 2.5)")
        assert [(T, 1.5), (T + 1, 0.5), (T + 2, 2.5)] == list(session.query(f"SELECT v FROM {device}"))


def test_keep_all_covers_inserts_and_write_methods_together(node, device):
    with Session([node.client_address], keep_all=True) as session:
        session.insert_row(device, T, ["v"], [0.5])
        session.execute(f"INSERT INTO {device}(time, v) VALUES ({T}, 1.5), ({T}, 2.5)")
        assert "moved 2 rows" in session.warning
        session.insert_row(device, T + 1, ["v"], [3.5])
        assert [0.5, 1.5, 2.5, 3.5] == values_of(session, device)


def test_keep_all_recognises_its_rows_in_a_float_series(node, device):
    for _ in range(2):
        with Session([node.client_address], keep_all=True) as session:
            session.insert_tablet(device, ["v"], ["FLOAT"], [T] * 3, [[0.1, 0.2, 0.3]])
            assert 3 == len(values_of(session, device))


def test_keep_all_refuses_a_fast_signal_and_keep_last_beside_it(session, device):
    table = {"time": [T] * 1_002, "v": np.arange(1_002.0)}
    with pytest.raises(ValueRefused, match="finds no free timestamp.*--precision us"):
        session.insert_tablet(device, table, keep_all=True)
    with pytest.raises(ValueRefused, match="only one of them"):
        session.insert_tablet(device, table, keep_all=True, keep_last=True)
    assert [] == values_of(session, device)


def test_a_batch_with_two_values_for_one_time_writes_nothing(session, device):
    with pytest.raises(RequestError, match="would be overwritten by a later row"):
        session.execute_batch([f"INSERT INTO {device}(time, v) VALUES ({n % 2}, {n}.5)" for n in range(3)])
    assert [] == values_of(session, device)


def test_other_clients_keep_the_last_value_of_an_insert(node, device):
    with InternalSession([node.client_address]) as session:
        session.execute(f"INSERT INTO {device}(time, v) VALUES (1, 0.5), (1, 1.5)")
        assert [1.5] == values_of(session, device)


def test_a_recording_that_counts_from_zero_never_stops_in_a_session_that_says_so(node, device):
    times = [20_240_305, 10**8, 1_709_622_000]
    minute_20 = pd.Series([0.5], pd.to_datetime([1_200 * 10**9], utc=True), name="v")
    writes = [lambda s, time=time: s.insert_row(device, time, ["v"], [0.5]) for time in times]
    writes += [lambda s: s.insert_tablet(device, minute_20)]
    with Session([node.client_address]) as plain, Session([node.client_address], elapsed_times=True) as recorder:
        for write in writes:
            with pytest.raises(ValueRefused, match="elapsed_times=True"):
                write(plain)
        for write in writes:
            write(recorder)
        assert [1_200_000, *times] == [time for time, _ in plain.query(f"SELECT v FROM {device}")]
