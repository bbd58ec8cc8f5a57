"""A write of rows that would be lost or misplaced is refused. `tests/apps/test_ways_in.py` has each method."""

from contextlib import nullcontext
from datetime import UTC, datetime

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.client.tables.time_units import check_for_old_nodes
from iotdb_cluster.columns.mistaken_units import UNIT_WORDS
from iotdb_cluster.errors import RowsRefused, ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.client.internal import internal
from tests.client.rig import client_ports

T = 1_741_161_600_000
MINUTES = pd.date_range("2025-03-05 08:00", periods=3, freq="min", tz="UTC")
TEN_KILOHERTZ = pd.date_range("2025-03-05", periods=10_000, freq="100us", tz="UTC")


@pytest.fixture
def session(node):
    with Session([node.client_address], dialect="current", time_zone="Europe/Berlin") as opened:
        yield opened


@pytest.fixture
def device(request):
    return f"root.checks.d{abs(hash(request.node.name))}"


def rows_of(session, device, names="v"):
    return list(session.query(f"SELECT {names} FROM {device}"))


@pytest.mark.parametrize(
    ("write", "pattern"),
    [
        (
            lambda s: s.insert_tablet("root.a.d", pd.DataFrame({"v": range(10_000)}, TEN_KILOHERTZ), rows_max=7),
            "9,000 of 10,000 rows would be overwritten.*root.a.d.v at 2025-03-05T01:00:00.*--precision us",
        ),
        (
            lambda s: s.insert_table(
                {"device": ["a", "b", "b", "a"], "time": [T] * 4, "v": list("wxxz")}, prefix="root.a"
            ),
            "1 of 4 rows would be overwritten.*root.a.a.v",
        ),
        (
            lambda s: s.insert_rows([("root.a.d", T, ["v"], [1]), ("root.a.`d`", T, ["`v`"], [2])]),
            "1 of 2 rows would be overwritten",
        ),
        (
            lambda s: s.insert_tablet("root.a.d", pd.DataFrame({"time": [0, 60, 120], "v": 1.5}, MINUTES)),
            "'time' is taken for the timestamps instead of the DatetimeIndex, so 3 rows",
        ),
        (
            lambda s: s.insert_tablet("root.a.d", ["v"], ["INT32"], np.array([T, T // 1000]), [[1, 2]]),
            "looks like seconds",
        ),
        (lambda s: s.insert_row("root.a.d", T * 10**6, ["v"], [1]), "looks like nanoseconds"),
        (lambda s: s.insert_row("root.a.d", pd.Timestamp("2025-03-30 02:30"), ["v"], [1]), "do not exist"),
        (
            lambda s: s.insert_tablet(
                "root.a.d",
                pd.Series(1.5, pd.to_datetime([f"2025-10-26 02:{at}" for at in (10, 40, 20, 50, 30)]), name="v"),
            ),
            "5 of 5 rows exist twice.*not in the order of time",
        ),
    ],
)
def test_a_refused_write_sends_nothing(write, pattern):
    """The port answers like a node of release 0.13.0, so the client also checks the unit of times."""
    with (
        client_ports(1) as (ports, servers),
        Session([servers[0].address], time_zone="Europe/Berlin", dialect="2020") as session,
    ):
        with pytest.raises(ValueRefused, match=pattern):
            write(session)
        assert [] == ports[0].calls


def test_our_own_programs_get_neither_warnings_nor_the_guard(node, device):
    with InternalSession([node.client_address], dialect="current") as session:
        session.insert_tablet(device, ["v"], ["INT32"], [T // 1000, T // 1000, T * 10**6], [[1, 2, 3]])
        assert [(T // 1000, 2), (T * 10**6, 3)] == rows_of(session, device, "v, missing")
        assert session.warning is None


def test_rows_with_one_time_and_different_measurements_do_not_collide(session, device):
    assert 2 == session.insert_tablet(device, {"time": [T, T], "v": [1.5, None], "w": [None, 2.5]})
    night = datetime.fromisoformat("2025-10-26 02:00")
    session.insert_rows([(device, night, ["v"], [3.5]), (device, night, ["w"], [4.5])])
    assert [(1.5, 2.5), (3.5, 4.5)] == [row[1:] for row in rows_of(session, device, "v, w")]


@pytest.mark.parametrize(
    ("day", "hours"), [("2025-03-30", ["01", "02", "04", "05"]), ("2025-10-26", ["02", "03", "03", "04"])]
)
def test_the_remedy_for_hours_that_are_labelled_by_their_ends_works(session, device, day, hours):
    totals = pd.Series([1.5, 2.5, 3.5, 4.5], pd.to_datetime([f"{day} {hour}:00" for hour in hours]), name="v")
    with pytest.raises(ValueRefused, match="If each time is the end of an interval.*subtract"):
        session.insert_tablet(device, totals)
    session.insert_tablet(device, totals.shift(freq="-1h"))
    assert [3_600_000] * 3 == np.diff([time for time, _ in rows_of(session, device)]).tolist()


@pytest.mark.parametrize("form", ["%Y%m%d", "%Y%m%d%H", "%Y%m%d%H%M", "%Y%m%d%H%M%S", "%Y%m%d%H%M%S%f"])
def test_the_remedy_for_dates_that_are_written_as_digits_works(node, device, form):
    days = pd.date_range("2024-04-30", periods=3, tz="UTC")
    frame = pd.DataFrame({"time": [int(text[:17]) for text in days.strftime(form)], "v": 1.5})
    with Session([node.client_address], dialect="2020", time_zone="UTC") as session:
        with pytest.raises(ValueRefused, match="3 of 3 rows.*looks like a date that is written as digits"):
            session.insert_tablet(device, frame)
        session.insert_tablet(device, frame.assign(time=pd.to_datetime(frame["time"].astype(str), format=form)))
        assert days.as_unit("ms").asi8.tolist() == [time for time, _ in rows_of(session, device)]


def test_a_history_that_passes_through_1976_is_not_taken_for_digits(session, device):
    times = np.arange(202_405_011_000, 203_000_000_000, 3_600_000)
    assert len(times) == session.insert_tablet(device, {"time": times, "v": times})


def test_the_remedies_for_elapsed_times_work(session, device):
    frame = pd.DataFrame({"time": [0, 60, 120], "v": 1.5}, MINUTES)
    session.insert_tablet(device, frame.rename(columns={"time": "elapsed"}))
    session.insert_tablet(device, frame, time="time")
    session.insert_tablet(device, frame.assign(time=[T, T + 60_000, T + 120_000]))
    assert [0, 60, 120, T, T + 60_000, T + 120_000] == [time for time, _ in rows_of(session, device)]


@pytest.mark.parametrize(
    ("numbers", "cluster", "unit"),
    [
        ([T // 1000], "ms", "s"),
        ([631_152_000], "ms", "s"),
        ([T], "us", "ms"),
        ([T * 1000], "ns", "us"),
        ([T * 1000], "ms", "us"),
        ([T], "ms", None),
        ([1, 2, 3], "ns", None),
        ([0, 10**9, 2 * 10**9], "ms", None),
        ([2_678_400_000, 5_097_600_000, T], "ms", None),
    ],
)
def test_the_client_checks_the_unit_for_nodes_that_do_not(numbers, cluster, unit):
    with pytest.raises(ValueRefused, match=f"looks like {UNIT_WORDS[unit]}") if unit else nullcontext():
        check_for_old_nodes(np.array(numbers), Precision(cluster), is_current=False, are_elapsed=False)


def test_the_client_leaves_the_unit_to_the_nodes_once_all_have_format_14(session):
    assert session.nodes_check_time_units


def test_only_the_rows_in_a_wrong_unit_are_refused(session, device):
    with pytest.raises(ValueRefused, match="1 of 2 rows, the first is row 1: .* looks like seconds") as refusal:
        session.insert_rows([(device, T, ["v"], [0.5]), (device, T // 1000, ["v"], [1.5])])
    assert [1] == list(refusal.value.errors)
    assert [(T, 0.5)] == rows_of(session, device)


def test_the_points_of_a_series_decide_before_those_of_its_device(session, device):
    session.insert_rows([(device, 5, ["elapsed"], [0.5]), (device, T, ["v"], [0.5])])
    with pytest.raises(ValueRefused, match="looks like seconds"):
        session.insert_row(device, T // 1000, ["v"], [1.5])
    session.insert_row(device, T // 1000, ["elapsed"], [1.5])
    session.insert_row(device, T // 1000, ["new"], [2.5])
    assert [(T // 1000, 1.5, 2.5)] == rows_of(session, device, "elapsed, new")[1:]


def test_a_recording_excuses_the_new_devices_whose_times_it_reaches(session, device):
    rare = (f"{device}.rare", T // 1000, ["v"], [0.5])
    with pytest.raises(ValueRefused, match="1 of 2 rows"):
        session.insert_rows([(f"{device}.unset", 0, ["v"], [0.5]), rare])
    session.insert_rows([*[(f"{device}.rig", at, ["v"], [0.5]) for at in (0, 2 * 10**9)], rare])
    assert [(T // 1000, 0.5)] == rows_of(session, rare[0])


def test_a_date_in_an_insert_is_never_taken_for_another_unit(session, device):
    session.insert_row(device, T, ["v"], [0.5])
    session.execute(f"INSERT INTO {device}(time, v) VALUES (1970-01-21T00:00:00Z, 1.5)")
    assert [(1_728_000_000, 1.5), (T, 0.5)] == rows_of(session, device)


def test_the_current_dialect_refuses_a_late_row_and_writes_the_others(session, device):
    times, values = [T * 10**6, T, T + 1], [0.5, 1.5, 2.5]
    writes = {
        "rows": lambda at: session.insert_rows([(at, t, ["v"], [v]) for t, v in zip(times, values, strict=True)]),
        "table": lambda at: session.insert_tablet(at, {"time": times, "v": values}, rows_max=1),
    }
    for name, write in writes.items():
        with pytest.raises(RowsRefused, match="1 of 3 rows, the first is row 0: .* looks like nanoseconds"):
            write(f"{device}.{name}")
        assert [(T, 1.5), (T + 1, 2.5)] == rows_of(session, f"{device}.{name}")
    with pytest.raises(ValueRefused, match="looks like nanoseconds"):
        session.insert_tablet(f"{device}.typed", ["v"], ["DOUBLE"], times, [values])
    with pytest.raises(ValueRefused, match="centuries away"):
        session.insert_row(f"{device}.typed", datetime(2300, 1, 1, tzinfo=UTC), ["v"], [1])
    assert [] == session.paths(f"{device}.typed")


@pytest.mark.parametrize(
    ("type_name", "column"),
    [
        ("DOUBLE", np.ma.masked_values([4.5, -9999, 5.5], -9999)),
        ("DOUBLE", [4.5, np.ma.masked, 5.5]),
        ("FLOAT", pd.Series([4.5, np.nan, 5.5])),
        ("FLOAT", pd.array([4.5, pd.NA, 5.5], "Float32")),
        ("INT64", pd.Series([2**53 + 1, pd.NA, 5], dtype="Int64")),
        ("INT32", pa.array([4, None, 5])),
        ("BOOLEAN", pd.array([True, None, False])),
        ("TEXT", pd.Series(["a", None, "b"])),
        ("TEXT", pa.chunked_array([["a", None], ["b"]], pa.string_view())),
    ],
)
def test_each_mark_of_a_missing_value_is_a_gap_in_a_typed_column(session, device, type_name, column):
    assert 2 == session.insert_tablet(device, ["v", "none"], [type_name, "TEXT"], [1, 2, 3], [column, [None] * 3])
    result = session.query(f"SELECT * FROM {device}")
    assert (type_name,) == result.type_names
    given = column.to_pylist() if hasattr(column, "to_pylist") else list(column)
    assert [(1, given[0]), (3, given[2])] == list(result)


def test_nan_is_a_gap_in_each_kind_of_column_of_pandas(session, device):
    column = pd.arrays.ArrowExtensionArray(pa.array([1.5, np.nan, 2.5], from_pandas=False))
    assert 2 == session.insert_tablet(device, pd.DataFrame({"v": column}, MINUTES))


def test_a_masked_time_is_refused(session, device):
    times = np.ma.masked_values([T, -1], -1)
    with pytest.raises(ValueRefused, match="times: 1 row without a value"):
        session.insert_tablet(device, ["v"], ["INT32"], times, [[1, 2]])
    with pytest.raises(ValueRefused, match="times: 1 row without a value"):
        internal(session).insert_columns([DeviceColumns([device] * 2, times, {"v": np.array([1, 2])})])


def test_a_local_time_beside_one_with_a_zone_stays_local(session, device):
    times = [datetime(2025, 3, 5, 8, tzinfo=UTC), datetime.fromisoformat("2025-03-05 09:01")]
    session.insert_tablet(f"{device}.typed", ["v"], ["INT64"], times, [[1, 2]])
    session.insert_tablet(f"{device}.dict", {"time": times, "v": [1, 2]})
    session.insert_tablet(f"{device}.frame", pd.DataFrame({"time": times, "v": [1, 2]}))
    assert [(T, 1, 1, 1), (T + 60_000, 2, 2, 2)] == rows_of(session, f"{device}.*")


def test_finer_digits_before_1970_are_cut_off_as_in_a_single_row(session, device):
    session.insert_tablet(device, {"time": np.array([-500, 500], "M8[us]").astype(object), "v": [1, 2]})
    session.insert_tablet(device, {"time": pa.array([-500, 500], pa.timestamp("us", "UTC")), "v": [1, 2]})
    assert [-3_600_001, -3_600_000, -1, 0] == [time for time, _ in rows_of(session, device)]


def test_a_series_of_many_devices_is_written(session, device):
    frame = pd.DataFrame({"device": ["a", "b", "a"], "v": [1.5, 2.5, 3.5]}, MINUTES)
    assert 2 == session.insert_table(frame.groupby(["device", pd.Grouper(freq="h")])["v"].mean(), prefix=device)
    assert [(T, 2.5, 2.5)] == rows_of(session, f"{device}.*")
