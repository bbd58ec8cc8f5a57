"""Dates, timestamps and decimals as values: results can be written back, and no whole number is rounded."""

import math
from collections import deque
from datetime import UTC, date, datetime
from decimal import Decimal

import numpy as np
import polars as pl
import pytest

from iotdb_cluster import Connection, Error, Session
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.errors import RequestError, RowsRefused, ValueRefused
from tests.client.internal import internal
from tests.client.random_columns import State

pytestmark = pytest.mark.filterwarnings("error::iotdb_cluster.DataWarning")

T = 1_741_161_600_000
DAY, MOMENT = date(2024, 2, 29), datetime(2025, 3, 5, 8, tzinfo=UTC)
LARGE = 2**53 + 1


@pytest.fixture(params=["current", "2020"])
def session(node, request):
    with Session([node.client_address], dialect=request.param, time_zone="Europe/Berlin") as opened:
        yield opened


@pytest.fixture
def current(node):
    with Session([node.client_address], dialect="current", time_zone="Europe/Berlin") as opened:
        yield opened


@pytest.fixture
def device(request):
    return f"root.values.d{abs(hash(request.node.name))}"


def content(session, device, names):
    result = session.query(f"SELECT {names} FROM {device}")
    return result.type_names, list(result)


@pytest.mark.parametrize("library", ["pandas", "arrow", "polars"])
def test_what_a_result_returns_with_dates_can_be_written_back(current, device, library):
    current.execute(f"CREATE ALIGNED TIMESERIES {device}(day DATE, seen TIMESTAMP)")
    current.execute(f"INSERT INTO {device}(time, day, seen) ALIGNED VALUES (1, '9999-12-31', -5), (2, null, {T})")
    current.execute(f"INSERT INTO {device}(time, day) ALIGNED VALUES (3, '0001-01-01')")
    before = content(current, device, "day, seen")
    result = current.query(f"SELECT day AS day, seen AS seen FROM {device}")
    table = result.to_pandas(dates=True) if library == "pandas" else result.to_arrow(dates=True)
    for target in (device, f"{device}_copy"):
        assert 4 == current.insert_tablet(target, pl.DataFrame(table) if library == "polars" else table)
        assert before == content(current, target, "day, seen")


def test_rows_create_series_of_dates_and_timestamps(session, current, device):
    names = ["day", "seen", "n", "x", "ok", "state"]
    session.insert_row(device, date(2025, 3, 5), names, [DAY, MOMENT, 7, 0.5, True, State.RUNNING])
    session.insert_rows([(device, T, ["day"], [np.datetime64("2024-03-01")]), (device, T, ["x"], [2])])
    assert (
        ("DATE", "TIMESTAMP", "INT64" if session.dialect == "2020" else "DOUBLE", "DOUBLE", "BOOLEAN", "TEXT"),
        [(T - 9 * 3_600_000, 20240229, T, 7, 0.5, True, "running"), (T, 20240301, None, None, 2.0, None, None)],
    ) == content(current, device, ", ".join(names))


@pytest.mark.parametrize("others", [0, 200], ids=["as a table", "as a sparse block"])
def test_a_date_is_not_stored_in_1970_in_a_series_of_timestamps(current, device, others):
    current.insert_row(device, 1, ["seen"], [MOMENT])
    rows = [(f"{device}_{number}", T, [f"day{number}"], [DAY]) for number in range(others)]
    with pytest.raises(RowsRefused, match=f"1 of {others + 2} rows.*seen is TIMESTAMP: a DATE does not fit"):
        current.insert_rows([*rows, (device, T, ["seen"], [DAY]), (f"{device}_new", T, ["seen"], [DAY])])
    assert [(1, T)] == content(current, device, "seen")[1]
    assert (("DATE",), [(T, 20240229)]) == content(current, f"{device}_new", "seen")


@pytest.mark.parametrize("illegal", ["press", "root.values.`press"])
def test_an_illegal_device_costs_only_its_own_row_in_a_call_with_dates(session, current, device, illegal):
    with pytest.raises(RowsRefused, match="PATH_ILLEGAL: 1 of 2 rows, the first is row 0"):
        session.insert_rows([(illegal, T, ["v"], [1]), (device, T, ["day"], [DAY])])
    assert [(T, 20240229)] == content(current, device, "day")[1]
    with pytest.raises(RequestError, match="PATH_ILLEGAL.*press"):
        session.insert_row(illegal, T, ["day"], [DAY])


def test_a_single_row_with_a_date_raises_its_own_error(current, device):
    current.insert_row(device, 1, ["day"], [DAY])
    with pytest.raises(RequestError, match="does not fit") as caught:
        current.insert_row(device, 2, ["day"], [MOMENT])
    assert not isinstance(caught.value, RowsRefused)


WRITES = {
    "row": lambda session, device, value: session.insert_row(device, T, ["v"], [value]),
    "table": lambda session, device, value: session.insert_tablet(device, {"time": [T], "v": [value]}),
    "dbapi": lambda session, device, value: (
        Connection(session).cursor().execute(f"INSERT INTO {device}(timestamp, v) VALUES (?, ?)", [T, value])
    ),
}


@pytest.mark.parametrize("way", WRITES)
def test_a_whole_decimal_is_stored_exactly_or_refused(session, device, way):
    WRITES[way](session, f"{device}.new", Decimal(f"{LARGE}.00"))
    assert [(T, LARGE)] == content(session, f"{device}.new", "v")[1]
    session.create_timeseries(f"{device}.double.v", "DOUBLE")
    for value in (Decimal(LARGE), Decimal(10**20 + 1)):
        with pytest.raises((RequestError, Error), match="round"):
            WRITES[way](session, f"{device}.double", value)
    WRITES[way](session, f"{device}.double", Decimal("1e30"))
    assert [(T, 1e30)] == content(session, f"{device}.double", "v")[1]


@pytest.mark.parametrize("way", ["row", "dbapi", "table"])
def test_numpy_scalars_in_nanoseconds_are_converted_as_any_other_unit(current, device, way):
    with pytest.raises((ValueRefused, Error), match="convert durations"):
        WRITES[way](current, device, np.timedelta64(5, "ns"))
    current.execute(f"CREATE TIMESERIES {device}.v TIMESTAMP")
    WRITES[way](current, device, np.datetime64(T * 10**6 + 7, "ns"))
    assert (("TIMESTAMP",), [(T, T - 3_600_000)]) == content(current, device, "v")


@pytest.mark.parametrize("way", ["row", "dbapi", "table"])
def test_a_text_series_stores_bytes_as_they_are(current, device, way):
    current.execute(f"CREATE TIMESERIES {device}.v TEXT")
    WRITES[way](current, device, b"ok")
    assert (("TEXT",), [(T, "ok")]) == content(current, device, "v")


def test_a_number_beyond_float_is_refused_in_a_prepared_row_and_in_a_typed_column(session, device):
    session.create_timeseries(f"{device}.v", "FLOAT")
    values = [0.5, 3.4028235e38, -math.inf, 1e-300]
    for step, value in enumerate(values):
        session.insert_row(device, T + step, ["v"], [value])
    for write in (
        lambda: session.insert_row(device, T, ["v"], [-1e39]),
        lambda: session.insert_row(device, T, ["v"], [10**39]),
        lambda: session.insert_tablet(device, ["v"], ["FLOAT"], [T, T + 1], [[math.inf, 1e39]]),
        lambda: session.execute(f"INSERT INTO {device}(time, v) VALUES ({T}, 1.0E39)"),
    ):
        with pytest.raises(RequestError, match="beyond (its|the) range"):
            write()
    assert [0.5, 3.4028235e38, -math.inf, 0] == [value for _, value in content(session, device, "v")[1]]


def test_a_missing_duration_is_a_gap(current, device):
    statement = f"INSERT INTO {device}(timestamp, v, n) VALUES (?, ?, 1)"
    Connection(current).cursor().executemany(statement, [(1, 5), (2, np.timedelta64("NaT", "ns"))])
    assert [(1, 5, 1), (2, None, 1)] == content(current, device, "v, n")[1]


def test_a_declared_type_treats_any_sequence_like_a_list(current, device):
    current.insert_tablet(device, ["v"], ["DOUBLE"], [1, 2, 3], [deque([0.5, None, LARGE])])
    assert [(1, 0.5), (3, float(LARGE))] == content(current, device, "v")[1]


def test_a_decimal_names_its_device_whatever_the_other_rows_have(current, device):
    current.insert_table({"time": [1, 1], "device": [Decimal("1.0"), Decimal("2.50")], "v": [1, 2]}, prefix=device)
    assert [(1, 1)] == content(current, f"{device}.`1.0`", "v")[1]


def test_a_declared_type_does_not_round_a_whole_decimal(current, device):
    with pytest.raises(ValueRefused, match="would round"):
        current.insert_tablet(device, ["v"], ["DOUBLE"], [T], [[Decimal(LARGE)]])
    current.insert_tablet(device, ["v", "n"], ["DOUBLE", "INT32"], [T], [[Decimal(2**60)], [Decimal("5.00")]])
    assert [(T, 2.0**60, 5)] == content(current, device, "v, n")[1]


def test_a_small_whole_decimal_in_a_statement_still_lets_fractions_follow(session, device):
    for value in ("22", "22.5"):
        WRITES["dbapi"](session, device, Decimal(value))
    assert [(T, 22.5)] == content(session, device, "v")[1]


@pytest.mark.parametrize("way", WRITES)
def test_a_member_of_an_enum_is_stored_as_its_value(session, device, way):
    WRITES[way](session, device, State.RUNNING)
    assert [(T, "running")] == content(session, device, "v")[1]


def test_columns_of_many_devices_take_strings_in_arrays_and_refuse_what_they_do_not_know(current, device):
    def write(values, times=(1, 2)):
        internal(current).insert_columns([DeviceColumns([device] * 2, np.array(times), {"v": values})])

    write(np.array(["1", "0"], object))
    assert [(1, "1"), (2, "0")] == content(current, device, "v")[1]
    for values in (np.array([1, 2], np.int8), [1.5, 2.5], ["one"]):
        with pytest.raises(ValueRefused, match="v"):
            write(values)
    with pytest.raises(ValueRefused, match="times: float64 values"):
        write(["a", "b"], [1.5, 2.5])
