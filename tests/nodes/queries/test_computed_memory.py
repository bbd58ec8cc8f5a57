"""Computed values keep to the memory limit of a query, and dividing a batch changes no result."""

import tracemalloc
from contextlib import contextmanager

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.functions.evaluator import PartSize
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.rig import one_node

LIMIT_MB = 4
TIMES = np.arange(3_000)
FIELDS = [f"s{number}" for number in range(20)]
DEVICES = 30
LONG = "x" * 10_000

ENLARGED = {
    "case": f"CASE WHEN v >= 0 THEN '{LONG}' END",
    "concat": f"concat(substring(note, 1, 0), '{LONG}')",
    "concat with an option": f"concat(substring(note, 1, 0), 'target1'='{LONG}')",
    "const": f"const(v, 'value'='{LONG}', 'type'='TEXT')",
    "replace": f"replace(replace(note, 'a', '{'a' * 100}'), 'a', '{'x' * 100}')",
    "upper": f"upper(concat(substring(note, 1, 0), '{LONG}'))",
}
"""Expressions that give each row a string of 10,000 bytes, or 30 MB for all rows of a device or of the fleet."""


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("small"), query_memory_limit_mb=LIMIT_MB) as node,
        Session([node.client_address], dialect="current", elapsed_times=True) as session,
    ):
        columns = [TIMES * 1.0, ["a"] * len(TIMES)]
        session.insert_tablet("root.c.d", ["v", "note"], ["DOUBLE", "TEXT"], TIMES, columns)
        session.insert_tablet("root.c.wide", FIELDS, ["DOUBLE"] * 20, TIMES, [TIMES * 1.0 * n for n in range(20)])
        for number in range(DEVICES):
            own = slice(number, None, DEVICES)
            values = [column[own] for column in columns]
            session.insert_tablet(f"root.c.fleet.d{number}", ["v", "note"], ["DOUBLE", "TEXT"], TIMES[own], values)
            session.execute(f"ALTER TIMESERIES root.c.fleet.d{number}.v ADD TAGS hall=north")
        list(session.query("SELECT v + 1 FROM root.c.d"))  # Arrow imports pandas at its first use.
        yield session


@contextmanager
def within_limit():
    """Fail if the memory of Arrow and Python, in node and client together, grows by twice the limit."""
    usual = pa.default_memory_pool()
    POOLS.append(pool := pa.proxy_memory_pool(usual))
    pa.set_memory_pool(pool)
    tracemalloc.start()
    try:
        yield
        assert pool.max_memory() + tracemalloc.get_traced_memory()[1] < 2 * LIMIT_MB * MIB
    finally:
        tracemalloc.stop()
        pa.set_memory_pool(usual)


POOLS = []
"""A pool must outlive its buffers."""


@pytest.mark.parametrize("function", ENLARGED)
def test_long_strings_are_streamed(small, function):
    with within_limit():
        lengths = [(time, len(text)) for time, text in small.query(f"SELECT {ENLARGED[function]} FROM root.c.d")]
    assert [(time, len(LONG)) for time in TIMES] == lengths


@pytest.mark.parametrize(
    ("statement", "total"),
    [
        ("SELECT count(v) FROM root.c.d WHERE length({}) = 10000", 3_000),
        ("SELECT count({}) FROM root.c.d", 3_000),
        ("SELECT diff(length({}) + v) FROM root.c.d", 2_999),
        ("SELECT count(v) FROM root.c.d GROUP BY CONDITION(length({}) > 0, KEEP >= 1)", 3_000),
        ("SELECT time_weighted_avg(length({})) FROM root.c.d WHERE time >= 0 AND time < 2999", 10_000),
        ("SELECT length({}) FROM root.c.fleet.* ALIGN BY DEVICE", 30_000_000),
        ("SELECT count(v) FROM root.c.fleet.* WHERE length({}) > 0 ALIGN BY DEVICE", 3_000),
        ("SELECT count({}) FROM root.c.fleet.* ALIGN BY DEVICE", 3_000),
        ("SELECT count(v) FROM root.c.fleet.* WHERE length({}) > 0 GROUP BY TAGS(hall)", 3_000),
    ],
)
def test_long_strings_in_other_clauses(small, monkeypatch, statement, total):
    monkeypatch.setattr("iotdb_cluster.server.query.plan.class_binder.MANY_MATCHES", 2)
    with within_limit():
        assert total == sum(row[-1] or 0 for row in small.query(statement.format(ENLARGED["case"])))


def test_wide_rows_come_in_smaller_batches(small):
    with within_limit():
        rows = list(small.query("SELECT * - * FROM root.c.wide LIMIT 2 OFFSET 2998"))
    assert [sorted(time * (a - b) for a in range(20) for b in range(20)) for time in (2_998, 2_999)] == [
        sorted(row[1:]) for row in rows
    ]


def multiplied(text, times):
    return text if not times else multiplied(f"replace({text}, 'a', 'aaaaaaaaaa')", times - 1)


@pytest.mark.parametrize(
    "statement",
    [
        f"SELECT {multiplied('note', 8)} FROM root.c.d",
        f"SELECT {multiplied('note', 8)} FROM root.c.fleet.* ALIGN BY DEVICE",
        f"SELECT v FROM root.c.d WHERE note = {multiplied(repr('a'), 8)}",
    ],
    ids=["series", "devices", "constant"],
)
def test_a_value_that_cannot_fit_is_refused_before_it_is_computed(small, statement):
    with within_limit(), pytest.raises(RequestError, match=r"computed for one row need .* query_memory_limit_mb"):
        list(small.query(statement))


def test_a_value_may_be_larger_than_a_batch(small):
    select = f"SELECT length(concat({multiplied('note', 6)}, 'target1'='b')) FROM root.c.d WHERE time < 2"
    assert [(0, 1_000_001), (1, 1_000_001)] == list(small.query(select))


@pytest.mark.parametrize("item", ["* - * - *", f"CASE WHEN * > * THEN '{LONG}' END"], ids=["operators", "names"])
def test_expressions_that_a_wildcard_repeats_too_often_are_refused(small, item):
    with within_limit(), pytest.raises(RequestError, match=r"stands for [\d,]+ expressions.*query_memory_limit_mb"):
        small.query(f"SELECT {item} FROM root.c.wide")


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT diff(v * v), difference(diff(v * v)) + 1, top_k(v, 'k'='3') FROM root.c.d WHERE time < 50",
        "SELECT v, diff(v) FROM root.c.d WHERE time < 50 AND diff(v * v) > 20 AND v % 3 = 0",
        "SELECT sum(diff(v * v)), last_value(concat(note, 'target1'='b')) FROM root.c.d WHERE time < 50",
        "SELECT diff(sum(v)) FROM root.c.d GROUP BY ([0, 100), 3ms) HAVING sum(v) % 2 = 0",
        "SELECT CASE WHEN v % 9 = 0 THEN v END FROM root.c.d WHERE time < 50 FILL(linear) ORDER BY TIME DESC",
    ],
)
def test_results_do_not_depend_on_the_size_of_the_parts(small, monkeypatch, statement):
    expected = list(small.query(statement))
    monkeypatch.setattr(PartSize, "count", property(lambda size: 3, lambda size, count: None), raising=False)
    assert expected
    assert expected == list(small.query(statement))


def test_the_names_of_columns_count_with_their_copies_in_the_response(small):
    with pytest.raises(RequestError, match=r"stands for 20 expressions.*query_memory_limit_mb"):
        small.query(f"SELECT CASE WHEN * < 0 THEN '{LONG * 4}' END FROM root.c.wide LIMIT 1")
