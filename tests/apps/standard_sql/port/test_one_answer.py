"""Thrift, REST and the PostgreSQL port give one answer, over mixed types of numbers and in several zones.

A failing search names its seed: run it again with that value in `FIRST`.
"""

import os
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple
from zoneinfo import ZoneInfo

import psycopg
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.plan.class_binder import MANY_MATCHES
from tests.apps.gateway.rig import ROOT, gateway
from tests.client.internal import internal

pytestmark = pytest.mark.slow

FIRST = int(os.environ.get("FIRST", "1"))
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kathmandu", "Australia/Lord_Howe"]
CLOCK_CHANGES = [datetime(2024, *day, tzinfo=UTC) for day in ((3, 10), (3, 31), (4, 7), (10, 6), (10, 27), (11, 3))]
DECIMALS = [-999.9, 21.1, 0.1, 20.5, 20.0, 0.0]
INTEGERS = [-999, 21, 20, 0]
VALUES = {"INT32": [*INTEGERS, 2**24 + 1], "INT64": [*INTEGERS, 2**40 + 1], "FLOAT": DECIMALS, "DOUBLE": DECIMALS}
AGGREGATES = {"count": "count", "sum": "sum", "avg": "avg", "min_value": "min", "max_value": "max"}
AGGREGATE_ERROR = {"abs": 1e-2, "rel": 1e-13}
"""An aggregate may take the bits of a FLOAT, in which each -999.9 is off by 0.000025, and may add in any order."""


class Question(NamedTuple):
    """Both forms give rows of a time, a label and a value."""

    iotdb: str
    standard: str

    @property
    def is_aggregate(self):
        return "GROUP BY" in self.iotdb


@pytest.fixture(scope="module")
def http(node):
    with gateway([node.client_address]) as started:
        yield started


@pytest.fixture
def table(root):
    """The path of a table whose devices have the tags `hall` and `id`."""
    root.execute("CREATE DATABASE root.mixed")
    internal(root).tag_keys("root.mixed.oven", ["hall", "id"])
    yield "root.mixed.oven"
    root.execute("DROP DATABASE root.mixed")


def milliseconds(time):
    return round(time.timestamp() * 1000)


def fill(root, table, random, device_count, middle):
    types = random.sample(sorted(VALUES), random.randint(2, 4))
    quarters = [milliseconds(middle + timedelta(minutes=15 * step)) for step in range(-200, 200)]
    for number in range(device_count):
        data_type = types[number % len(types)]
        times = sorted(random.sample(quarters, 12))
        # One hall has only the first type.
        hall = random.choice("abc" if data_type == types[0] else "bc")
        values = random.choices(VALUES[data_type], k=len(times))
        root.insert_tablet(f"{table}.{hall}.d{number}", ["v"], [data_type], times, [values])
        if number == device_count // 2:
            root.execute("FLUSH root.mixed")


def random_condition(random):
    one, other = sorted(random.sample([*DECIMALS, *INTEGERS], 2))
    comparison = f"v {random.choice(['=', '!=', '<', '<=', '>', '>='])} {random.choice([one, other])}"
    others = [f"v BETWEEN {one} AND {other}", f"v IN ({one}, {other})", f"NOT ({comparison} OR v = {one})"]
    return random.choice([comparison, comparison, *others])


def random_question(random, table, middle):
    """The times have no offset, so each port reads them in the zone of its session."""
    start, end = (f"{middle + timedelta(days=days):%Y-%m-%d} 00:00:00" for days in (random.randint(-2, 0), 2))
    condition = random_condition(random)
    function = random.choice(sorted(AGGREGATES))
    rows = f"FROM mixed.oven WHERE time >= '{start}' AND time < '{end}'"
    days = f"FROM {table}.** {{}} GROUP BY ([{start}, {end}), 1d)"
    of_days = f"SELECT date_trunc('day', time), {{}}, {AGGREGATES[function]}(v) {rows} {{}} GROUP BY 1, 2"
    device = f"'{table}.' || hall || '.' || id"
    points = Question(
        f"SELECT v FROM {table}.** WHERE time >= {start} AND time < {end} AND {condition} ALIGN BY DEVICE",
        f"SELECT time, {device}, v {rows} AND {condition}",
    )
    by_device = Question(
        f"SELECT {function}(v) {days.format(f'WHERE {condition}')} ALIGN BY DEVICE",
        of_days.format(device, f"AND {condition}"),
    )
    by_tag = Question(f"SELECT {function}(v) {days.format('')}, TAGS(hall)", of_days.format("hall", ""))
    return random.choice([points, by_device, by_tag])


def cells_of(rows, question):
    """Only IoTDB's SQL has rows for windows without points."""
    empty = (None, 0) if "count(" in question.iotdb else (None,)
    return {(time, label): float(value) for time, label, value in rows if value not in empty}


def compare_ports(node, root, http, connection, table, seed, device_count, question_count):
    random = Random(seed)
    middle = random.choice(CLOCK_CHANGES)
    fill(root, table, random, device_count, middle)
    cell_count = 0
    with ExitStack() as stack:
        sessions = {
            zone: stack.enter_context(Session([node.client_address], dialect="current", time_zone=zone))
            for zone in ZONES
        }
        for _ in range(question_count):
            zone = random.choice(ZONES)
            question = random_question(random, table, middle.astimezone(ZoneInfo(zone)))
            case = f"seed {seed}, {zone}: {question}"
            thrift = cells_of(sessions[zone].query(question.iotdb), question)
            answer = http.post("/rest/v2/query", {"sql": question.iotdb}, headers=ROOT | {"Time-Zone": zone}).json
            assert thrift == cells_of(zip(answer["timestamps"], *answer["values"], strict=True), question), case
            connection.execute(f"SET TIME ZONE '{zone}'")
            rows = [(milliseconds(time), *others) for time, *others in connection.execute(question.standard)]
            expected = pytest.approx(thrift, **AGGREGATE_ERROR) if question.is_aggregate else thrift
            assert expected == cells_of(rows, question), case
            cell_count += len(thrift)
    assert cell_count > question_count


@pytest.mark.long
@pytest.mark.parametrize("device_count", [5, MANY_MATCHES + 6])
def test_all_ports_agree(node, root, http, connection, table, device_count):
    compare_ports(node, root, http, connection, table, device_count, device_count, question_count=20)


@pytest.mark.long
@pytest.mark.search
@pytest.mark.parametrize("seed", range(FIRST, FIRST + 20))
def test_all_ports_agree_for_more_seeds(node, root, http, connection, table, seed):
    device_count = Random(seed).choice([4, 12, MANY_MATCHES - 1, MANY_MATCHES, 3 * MANY_MATCHES])
    compare_ports(node, root, http, connection, table, seed, device_count, question_count=60)


@pytest.mark.parametrize(
    "condition", ["v != -999.9", "v > 0.99", "v IN (0.99, 21.1)", "v <= 21.1", "v >= 0.5", "abs(v) = 999.9"]
)
def test_a_double_device_changes_no_condition_for_a_float_device(root, connection, table, condition):
    root.insert_tablet(f"{table}.a.float", ["v"], ["FLOAT"], [1, 2, 3, 4], [[-999.9, 0.99, 21.1, 0.5]])
    maxima = "SELECT time, max(v) AS v FROM mixed.oven WHERE id = 'float' GROUP BY 1"
    queries = [
        f"SELECT time, v FROM mixed.oven WHERE id = 'float' AND {condition} ORDER BY 1",
        f"SELECT * FROM ({maxima}) AS m WHERE {condition} ORDER BY 1",
    ]
    alone = [connection.execute(query).fetchall() for query in queries]
    root.insert_tablet(f"{table}.a.double", ["v"], ["DOUBLE"], [1], [[0.1]])
    assert alone[0] and alone == [connection.execute(query).fetchall() for query in queries]


@pytest.mark.parametrize("device_count", [1, MANY_MATCHES])
def test_no_port_rounds_an_integer_silently(root, connection, table, device_count):
    odd = 2**53 + 1
    for number in range(device_count):
        root.insert_tablet(f"{table}.a.d{number}", ["v"], ["DOUBLE"], [1], [[0.5]])
    root.insert_tablet(f"{table}.b.large", ["v"], ["INT64"], [1, 2], [[odd - 1, odd]])
    by_device = f"FROM {table}.** ALIGN BY DEVICE"
    for rest in (f"v {by_device}", f"max_value(v) {by_device}", f"max_value(v) FROM {table}.** GROUP BY TAGS(hall)"):
        with pytest.raises(RequestError, match=rf"has the integer {odd}, which would be rounded"):
            list(root.query(f"SELECT {rest}"))
    for item in ("v", "max(v)"):
        with pytest.raises(psycopg.errors.NumericValueOutOfRange, match=f"v has the integer {odd}"):
            connection.execute(f"SELECT {item} FROM mixed.oven").fetchall()
    assert [(0.5,)] == connection.execute("SELECT max(v) FROM mixed.oven WHERE id != 'large'").fetchall()
    assert odd - 1 == list(root.query(f"SELECT CAST(v AS DOUBLE) {by_device}"))[-1][-1]
    assert odd - 1 == list(root.query(f"SELECT v FROM {table}.** WHERE time = 1 ALIGN BY DEVICE"))[-1][-1]


def test_rows_are_sorted_by_the_numbers_that_they_show(root, table):
    for device, data_type, value in ("a.one", "FLOAT", 21.1), ("a.two", "DOUBLE", 21.1000001), ("b.one", "INT32", 21):
        root.insert_tablet(f"{table}.{device}", ["v"], [data_type], [1], [[value]])
    rows = root.query(f"SELECT v FROM {table}.** ORDER BY v ALIGN BY DEVICE")
    assert [21, 21.1, 21.1000001] == [row[-1] for row in rows]


def test_into_changes_no_type_of_a_copied_series(root, table):
    for device, data_type in ("a.one", "FLOAT"), ("a.two", "DOUBLE"):
        root.insert_tablet(f"{table}.{device}", ["v"], [data_type], [1], [[0.5]])
    with pytest.raises(RequestError, match="Select these devices in separate queries"):
        root.query(f"SELECT v INTO root.mixed.copy.${{4}}(v) FROM {table}.** ALIGN BY DEVICE")
