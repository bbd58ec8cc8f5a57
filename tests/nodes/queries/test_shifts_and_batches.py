"""Shifts that follow the local clock, and batches that last until the next one begins."""

from itertools import groupby, pairwise
from random import Random

import pandas as pd
import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.functions import windows
from tests.nodes.asking import rows
from tests.nodes.queries.sensor import HOUR, MINUTE, Sensor
from tests.random_sql.weighted_oracle import Stretch, WeightedCall

ZONE = "Europe/Berlin"


@pytest.fixture(scope="module", params=["current", "2020"])
def db(node, request):
    with InternalSession([node.client_address], time_zone=ZONE, dialect=request.param) as session:
        yield session


def ms_of(text):
    return pd.Timestamp(text, tz=ZONE).value // 10**6


# -- shifts


def test_the_shifts_of_a_year_are_those_of_pandas(db, database):
    times = pd.date_range("2024-01-01 06:00", "2025-01-01 06:00", freq="50min", tz=ZONE, inclusive="left", unit="ms")
    values = pd.Series(range(len(times)), times, dtype=float)
    for device in "ab":
        Sensor(db, f"{database}.{device}").reports(dict(zip(times.asi8.tolist(), values, strict=True)))
    db.execute("FLUSH")
    six = pd.Timedelta(hours=6)
    sums = values.groupby(((times.tz_localize(None) - six).floor("8h") + six).tz_localize(ZONE)).sum()
    starts = sums.index.as_unit("ms").asi8.tolist()
    hours = [(end - start) / HOUR for start, end in pairwise([*starts, ms_of("2025-01-01 06:00")])]
    assert [7, 9] == [length for length in hours if length != 8]

    shifts = "GROUP BY LOCAL TIME([2024-01-01 06:00, 2025-01-01 06:00), 8h)"
    items = "sum(s), time_in_state(s >= 0, 'value'='true', 'unit'='1h')"
    expected = list(zip(starts, sums, hours, strict=True))
    assert expected == rows(db, f"SELECT {items} FROM {database}.a {shifts}")
    by_device = rows(db, f"SELECT {items} FROM {database}.* {shifts} ALIGN BY DEVICE")
    assert 2 * expected == [(row[0], *row[2:]) for row in by_device]
    assert list(2 * sums) == [row[1] for row in rows(db, f"SELECT sum(s) FROM {database}.* {shifts}, LEVEL = 1")]


def test_limit_and_offset_do_not_count_a_skipped_window(db, database):
    Sensor(db, f"{database}.d").reports({ms_of("2024-03-31 03:30"): 1})
    query = f"SELECT count(s) FROM {database}.d GROUP BY LOCAL TIME([2024-03-31, 2024-04-01), 1h)"
    every = rows(db, query)
    assert (23, (ms_of("2024-03-31 03:00"), 1)) == (len(every), every[2])
    assert (every[:4], every[5:7]) == (rows(db, f"{query} LIMIT 4"), rows(db, f"{query} LIMIT 2 OFFSET 5"))


# -- batches

ENERGY = "time_weighted_sum(kw, 'unit'='1h')"


@pytest.fixture
def press(db, database):
    """It reports only changes. The second batch has a single row, and the power changes at other times."""
    path = f"{database}.press"
    products = {HOUR: 7, 90 * MINUTE: 7, 2 * HOUR: 8, 5 * HOUR: 7}
    db.insert_tablet(path, ["product"], ["INT32"], list(products), [list(products.values())])
    db.insert_tablet(path, ["kw"], ["DOUBLE"], [0, 3 * HOUR, 4 * HOUR], [[10.0, 0.0, 20.0]])
    return path


def test_a_batch_lasts_until_the_next_one_begins_and_the_last_one_until_the_range_ends(db, press):
    clauses = f"FROM {press} WHERE time < {7 * HOUR} GROUP BY VARIATION(product)"
    assert [(HOUR, 10), (2 * HOUR, 30), (5 * HOUR, 40)] == rows(db, f"SELECT {ENERGY} {clauses}")
    items = f"first_value(product), time_in_state(kw, 'value'='0', 'unit'='1m'), count(product), {ENERGY}"
    assert [(7, 0, 2, 10), (8, 60, 1, 30), (7, 0, 1, 40)] == [row[1:] for row in rows(db, f"SELECT {items} {clauses}")]
    assert [(2 * HOUR, 8)] == rows(db, f"SELECT first_value(product) {clauses} HAVING {ENERGY} = 30")
    assert [(5 * HOUR, 40)] == rows(db, f"SELECT {ENERGY} {clauses} ORDER BY {ENERGY} DESC LIMIT 1")
    assert [] == rows(db, f"SELECT {ENERGY} FROM {press} WHERE time < {HOUR} GROUP BY VARIATION(product)")


def test_other_aggregates_keep_their_groups(db, press):
    for grouping in ("product", "product, 0, ignoreNull=false", "product IS NULL", "kw > 5", "product, 1"):
        clauses = f"FROM {press} WHERE time < {7 * HOUR} GROUP BY VARIATION({grouping})"
        alone = rows(db, f"SELECT __endTime, count(kw), count(product) {clauses}")
        found = rows(db, f"SELECT __endTime, count(kw), count(product), {ENERGY} {clauses}")
        assert alone == [row[:-1] for row in found], grouping
        assert [(row[0], row[-1]) for row in found] == rows(db, f"SELECT {ENERGY} {clauses}"), grouping


def test_batches_go_with_tags(db, press):
    db.execute(f"ALTER TIMESERIES {press}.kw ADD TAGS hall=a")
    query = f"SELECT count(kw), {ENERGY} FROM {press} WHERE time < {7 * HOUR} GROUP BY VARIATION(product), TAGS(hall)"
    assert [(0, 10), (0, 30), (0, 40)] == [row[-2:] for row in rows(db, query)]


def test_the_last_batch_needs_a_time_range(node, press):
    with Session([node.client_address]) as guarded, pytest.raises(RequestError, match="has no time range"):
        guarded.query(f"SELECT {ENERGY} FROM {press} GROUP BY VARIATION(product)")


def test_each_device_has_its_own_batches(db, database, monkeypatch):
    monkeypatch.setattr(windows, "BLOCK_WINDOWS", 4)
    draw, expected = Random(5), []
    calls = [WeightedCall("time_weighted_avg", "s", 25, is_linear=True), WeightedCall("increase", "s", None)]
    for number in range(10, 30):
        products = {time: draw.randrange(2) for time in sorted(draw.sample(range(300), 20))}
        points = [(time, float(time + draw.randrange(2))) for time in sorted(draw.sample(range(0, 300, 2), 30))]
        sensor = Sensor(db, f"{database}.d{number}")
        sensor.reports(dict(points))
        db.insert_tablet(sensor.path, ["product"], ["INT32"], list(products), [list(products.values())])
        starts = [next(run) for _, run in groupby((time for time in products if 20 <= time < 280), products.get)]
        expected += [
            pytest.approx((start, sensor.path, *[call.result(points, Stretch.half_open(start, end)) for call in calls]))
            for start, end in pairwise([*starts, 280])
        ]
    clauses = "WHERE time >= 20 AND time < 280 GROUP BY VARIATION(product) ORDER BY DEVICE ALIGN BY DEVICE"
    assert expected == rows(db, f"SELECT {', '.join(map(str, calls))} FROM {database}.* {clauses}")
