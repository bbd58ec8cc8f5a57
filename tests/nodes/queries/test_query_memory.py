"""Queries over more points than `query_memory_limit_mb` holds."""

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.rig import one_node

LIMIT_MB = 8
TIMES = np.arange(600_000)
VALUES = np.random.default_rng(1).normal(20, 5, len(TIMES))


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("small"), query_memory_limit_mb=LIMIT_MB) as node,
        Session([node.client_address], dialect="current") as session,
    ):
        session.insert_tablet("root.long.d", ["a"], ["DOUBLE"], TIMES, [VALUES])
        session.insert_tablet("root.long.d", ["sparse"], ["DOUBLE"], TIMES[::10_000], [TIMES[::10_000] * 2.0])
        session.insert_tablet("root.long.d", ["once"], ["DOUBLE"], TIMES[:1], [[1.0]])
        session.insert_tablet("root.long.d", ["late"], ["DOUBLE"], TIMES[-1:], [[1.0]])
        session.execute("flush")
        yield session


@pytest.mark.slow
def test_moments_and_expressions_are_aggregated_batch_by_batch(small):
    (row,) = small.query("SELECT stddev(a), var_pop(a), max_by(time, a), avg(a * 2) FROM root.long.d")
    assert (VALUES.std(ddof=1), VALUES.var(), VALUES.argmax(), VALUES.mean() * 2) == pytest.approx(row, rel=1e-12)


def test_so_are_windows_that_overlap(small):
    rows = small.query("SELECT variance(a), min_by(time, a) FROM root.long.d GROUP BY ([0, 600000), 250s, 100s)")
    for start, (time, variance, least) in zip(range(0, len(TIMES), 100_000), rows, strict=True):
        values = VALUES[start : start + 250_000]
        assert (start, pytest.approx(values.var(ddof=1), rel=1e-12), start + values.argmin()) == (time, variance, least)


def test_linear_fill_holds_only_rows_that_wait_for_a_value(small):
    select = "SELECT sparse, late, a FROM root.long.d FILL(linear) LIMIT 1 OFFSET 555555"
    assert [(555_555, pytest.approx(1_111_110), None)] == [row[:3] for row in small.query(select)]


@pytest.mark.parametrize(
    "select", ["once, a FROM root.long.d FILL(linear)", "a FROM root.long.d ORDER BY a", "mode(a) FROM root.long.d"]
)
def test_what_needs_all_rows_is_refused_at_the_limit(small, select):
    with pytest.raises(RequestError, match=f"query_memory_limit_mb is {LIMIT_MB}"):
        list(small.query(f"SELECT {select}"))
