"""Each way of writing stores what a plain reference stores row by row, for all containers and types of columns.

A column that the client knows must be stored without a warning. Any other must be refused, and nothing is stored.
"""

import math
from dataclasses import dataclass
from datetime import date
from random import Random

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

from iotdb_cluster import Connection, Error, Session
from iotdb_cluster.errors import ValueRefused
from tests.client.random_columns import FAMILIES, ZONE, Column, Moment, device_column, time_column, value_column
from tests.nodes.rig import one_node

FAMILIES_OF_WAYS = {
    "dict": FAMILIES,
    "dict of many devices": FAMILIES,
    "typed columns": FAMILIES,
    "pandas": ["pandas"],
    "pandas with an index": ["pandas"],
    "arrow": ["arrow"],
    "polars": ["polars"],
    "insert_rows": ["python"],
    "insert_row": ["python"],
    "dbapi": ["python"],
}


@dataclass(frozen=True)
class Case:
    way: str
    times: Column
    values: Column
    devices: Column | None


def make_case(seed, per_second):
    random = Random(seed)
    way, count = random.choice(list(FAMILIES_OF_WAYS)), random.randint(2, 5)

    def family():
        return random.choice(FAMILIES_OF_WAYS[way])

    times = time_column(random, family(), count, per_second)
    while way == "dbapi" and times.plain is None:  # The node judges these times, and each statement by itself.
        times = time_column(random, family(), count, per_second)
    while not can_express(way, values := value_column(random, family(), count)):
        pass
    has_devices = way == "dict of many devices" or (way in ("pandas", "arrow", "polars") and random.random() < 0.5)
    return Case(way, times, values, device_column(random, family(), count) if has_devices else None)


def can_express(way, values):
    """Tell whether a way takes values of this kind at all."""
    plain = values.plain or []
    if way == "typed columns":
        return bool(values.type_name)
    return way != "dbapi" or math.inf not in plain


def expected_points(case, per_second):
    """The reference: convert each cell by itself. Returns None if the write must be refused."""
    if any(column and column.plain is None for column in (case.times, case.values, case.devices)):
        return None

    def stored(cell):
        if isinstance(cell, Moment):
            return cell.utc_ns * per_second // 10**9
        if isinstance(cell, date):
            return cell.year * 10_000 + cell.month * 100 + cell.day
        return cell.decode() if isinstance(cell, bytes) else cell

    devices = case.devices.plain if case.devices else ["d"] * len(case.times.plain)
    rows = zip(devices, case.times.plain, case.values.plain, strict=True)
    return {(device, stored(time)): stored(value) for device, time, value in rows if value is not None}


def write(session, prefix, case):
    device, times, values = f"{prefix}.d", case.times.container, case.values.container
    if case.way == "typed columns":
        session.insert_tablet(device, ["v"], [case.values.type_name], times, [values])
    elif case.way == "dbapi":
        if any(isinstance(value, date) for value in case.values.plain or ()):
            session.execute(f"CREATE TIMESERIES {device}.v DATE")
        if case.values.type_name == "INT64":
            session.execute(f"CREATE TIMESERIES {device}.v INT64")
        statement = f"INSERT INTO {device}(time, v, beside) VALUES (?, ?, 0)"
        Connection(session).cursor().executemany(statement, zip(times, values, strict=True))
    elif case.way.startswith("insert_row"):
        if case.values.type_name == "INT64":
            session.execute(f"CREATE TIMESERIES {device}.v INT64")
        rows = [(device, time, ["v", "beside"], [value, 0]) for time, value in zip(times, values, strict=True)]
        if case.way == "insert_rows":
            session.insert_rows(rows)
        else:
            for row in rows:
                session.insert_row(*row)
    elif case.devices:
        session.insert_table(table_of(case), prefix=prefix)
    else:
        session.insert_tablet(device, table_of(case))


def table_of(case):
    columns = {"time": case.times.container, "v": case.values.container}
    columns |= {"device": case.devices.container} if case.devices else {}
    if case.way == "pandas with an index":
        return columns["v"].set_axis(pd.Index(columns["time"].array, dtype=columns["time"].dtype)).rename("v")
    return {"pandas": pd.DataFrame, "arrow": pa.table, "polars": pl.DataFrame}.get(case.way, dict)(columns)


def stored_points(session, prefix):
    if not list(session.query(f"SHOW TIMESERIES {prefix}.*.v")):
        return {}
    rows = session.query(f"SELECT v FROM {prefix}.* ALIGN BY DEVICE")
    return {(device.rpartition(".")[2], time): value for time, device, value in rows}


def outcome_of(session, prefix, case):
    """Write a case, and return the points that were stored, with the message of any refusal."""
    message = ""
    try:
        write(session, prefix, case)
    except (ValueRefused, Error) as error:
        message = f"refused: {error}"
    return stored_points(session, prefix), message


@pytest.fixture(scope="module", params=["ms", "ns"])
def session(request, tmp_path_factory):
    with (
        one_node(
            tmp_path_factory.mktemp("node"), enable_auto_create_schema=True, timestamp_precision=request.param
        ) as node,
        Session([node.client_address], dialect="current", time_zone=ZONE) as opened,
    ):
        yield opened


def check_seeds(session, seeds):
    per_second = session.precision.per_second
    for seed in seeds:
        case = make_case(seed, per_second)
        expected = expected_points(case, per_second)
        points, message = outcome_of(session, f"root.columns.s{seed}", case)
        if expected is None:
            assert ({}, True) == (points, message.startswith("refused")), (seed, case, message)
        else:
            assert (expected, "") == (points, message), (seed, case)


@pytest.mark.slow
def test_fixed_seeds(session):
    first = 0 if session.precision == "ms" else 1_000
    check_seeds(session, range(first, first + 400))


@pytest.mark.long
@pytest.mark.search
def test_many_seeds(session, pytestconfig):
    first = 5_000 * (pytestconfig.getoption("shuffle") or 1)
    check_seeds(session, range(first, first + 5_000))


class OldSequence:
    """A sequence without `__iter__`."""

    def __len__(self):
        return 2

    def __getitem__(self, place):
        return [1.5, 2.5][place]


@pytest.mark.parametrize(
    ("name", "column", "type_name", "values"),
    [
        ("sequence", OldSequence(), "DOUBLE", [1.5, 2.5]),
        ("scalars", list(pa.array([1.5, None])), "DOUBLE", [1.5]),
        ("run_ends", pa.RunEndEncodedArray.from_arrays([1, 2], [1.5, None]), "DOUBLE", [1.5]),
        ("sparse", pd.arrays.SparseArray([1.5, math.nan]), "DOUBLE", [1.5]),
        ("marked", np.array(["a", math.nan], np.dtypes.StringDType(na_object=math.nan)), "TEXT", ["a"]),
        ("narrow", np.array([1, 2], np.uint16), "INT32", [1, 2]),
        ("narrow_of_polars", pl.Series([1, 2], dtype=pl.Int32), "INT64", [1, 2]),
        ("wide_of_polars", pl.Series([1, 2], dtype=pl.Int128), "INT64", [1, 2]),
        ("truths", [2, True], "INT64", [2, 1]),
    ],
)
def test_rare_columns_and_the_types_that_they_create(session, name, column, type_name, values):
    session.insert_tablet(f"root.rare.{name}", {"time": [1, 2], "v": column})
    result = session.query(f"SELECT v FROM root.rare.{name}")
    assert ((type_name,), values) == (result.type_names, [value for _, value in result])
