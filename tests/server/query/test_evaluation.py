"""Expressions over whole numbers are exact, whatever the other rows of a batch hold."""

import math
from datetime import UTC

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.sql.expressions import Path
from iotdb_cluster.sql.parser.expressions import parse_expression
from iotdb_cluster.sql.parser.reader import Reader, Source
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType
from tests.server.query.guards import Unguarded

NOON = 1_706_702_400_123_456_789
EDGE = 2**53
LEAST, GREATEST = -(2**63), 2**63 - 1
KINDS = {Path("s"): DataType.INT64, Path("x"): DataType.DOUBLE}


def values(text, times=(1,), s=(0,), x=(0.0,)):
    """The values of an expression over the times, the whole numbers `s` and the decimals `x`. One value fits all."""
    count = max(map(len, (times, s, x)))
    times, s, x = (np.resize(np.array(each, kind), count) for each, kind in ((times, "i8"), (s, "i8"), (x, "f8")))
    batch = Batch(Rows(times, (Column(s), Column(x))), Layout(list(KINDS), KINDS), ValueBudget(Unguarded()))
    column = batch.column(parse_expression(Reader(Source(text, CURRENT, UTC, 0, Precision.NS))))
    return column.values.tolist()


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        (f"time IN ({NOON}, 0.5)", [True, False, False]),
        (f"time NOT IN ({NOON}, 0.5)", [False, True, True]),
        (f"time + 0 BETWEEN 0.5 AND {NOON}", [True, False, False]),
        (f"time + 0 NOT BETWEEN 0.5 AND {NOON}", [False, True, True]),
    ],
)
def test_a_decimal_does_not_round_the_other_arguments(condition, expected):
    assert expected == values(condition, times=[NOON, NOON + 1, NOON + 2])


def test_a_great_decimal_is_compared():
    assert [True, False, True] == values("time > x", times=[NOON], x=[1.0, 1e308, -math.inf])


@given(
    st.integers(LEAST, GREATEST) | st.integers(EDGE - 5, EDGE + 5) | st.integers(-5, 5),
    st.integers(-2, 2),
    st.floats(),
)
def test_whole_numbers_and_decimals_compare_as_in_python(whole, steps, any_decimal):
    near = float(whole)
    for _ in range(abs(steps)):
        near = math.nextafter(near, math.copysign(math.inf, steps))
    for decimal in (near, any_decimal):
        expected = [whole < decimal, whole <= decimal, whole == decimal, whole != decimal, whole > decimal]
        # A second row that DOUBLE cannot hold does not change the first one.
        whole_first = ("s < x", "s <= x", "s = x", "s != x", "s > x")
        assert expected == [values(each, s=[whole, NOON], x=[decimal])[0] for each in whole_first]
        decimal_first = ("x > s", "x >= s", "x = s", "x != s", "x < s")
        assert expected == [values(each, s=[whole, NOON], x=[decimal])[0] for each in decimal_first]


@pytest.mark.parametrize(
    "condition",
    [
        f"s / 1 = {EDGE}.0",
        f"{EDGE}.0 < s * 1.0",
        "s + 0.5 > x",
        "s / 1 = (s - 1) / 1",
        f"s - 0.0 IN (1, {EDGE}.0)",
        "CASE WHEN s > 0 THEN s ELSE 0.5 END BETWEEN 0 AND x",
    ],
)
def test_a_comparison_that_the_rounding_of_an_integer_decides_is_refused(condition):
    with pytest.raises(ExpressionRefused, match=r"cannot hold this time or integer exactly.*CAST"):
        values(condition, s=[1, EDGE + 1], x=[float(EDGE)])


def test_a_comparison_that_does_not_depend_on_such_a_rounding_is_not_refused():
    assert [True, False] == values("time / 1000000000 > 1700000000", times=[NOON, 5])
    assert [True] == values("round(time / 1000000000) % 60 = 0", times=[NOON])
    assert [True, False] == values("s / 1 > x", s=[NOON, EDGE], x=[float(EDGE)])
    assert [True] == values("CAST(s AS DOUBLE) / 1 = x", s=[EDGE + 1], x=[float(EDGE)])


def test_a_zero_divisor_leaves_the_other_remainders_exact():
    last_digit, undefined = values("time % s", times=[NOON], s=[10, 0])
    assert 9 == last_digit
    assert math.isnan(undefined)


def test_an_overflow_leaves_other_small_results_exact():
    assert [5, float(NOON - LEAST)] == values("time - s", times=[NOON], s=[NOON - 5, LEAST])
    assert [6, 2.0**64] == values("s * 2", s=[3, 2**62 * 2 - 1])


@pytest.mark.parametrize("expression", ["-(s + 0)", "abs(s + 0)", "0 - s", "s * -1"])
def test_the_least_number_becomes_positive(expression):
    assert [2.0**63] == values(expression, s=[LEAST])


def test_remainders_of_constants_and_negative_numbers():
    assert [3, 3] == values("s % (13 % 5) + 3", s=[3, 6])
    assert [-1, 0] == values("s % -2", s=[-7, LEAST])
    assert [-1.5] == values("x % 2", x=[-5.5])
    assert [True, True] == values("s % null IS NULL", s=[3, 6])


@pytest.mark.parametrize("odd", [0, GREATEST], ids=["zero", "overflow"])
def test_a_row_without_a_whole_result_rounds_no_other_row(odd):
    rows = {"times": [NOON, NOON, NOON + 1], "s": [1, odd, 1]}
    large = "(time * s + time % s)"
    assert [False, False, True] == values(f"{large} - {NOON} = 1", **rows)
    assert [9, 0] == values(f"{large} % 10", **rows)[::2]
    assert [NOON, 0, NOON + 1] == values(f"CAST(CASE WHEN s = 1 THEN {large} ELSE 0 END AS INT64)", **rows)
    with pytest.raises(ExpressionRefused, match="cannot hold this time or integer exactly"):
        values(large, **rows)


def test_a_cast_refuses_the_first_number_beyond_int64():
    assert [-(2**63)] == values("CAST(s * -9223372036854775808.0 AS INT64)", s=[1])
    for expression in ("CAST(s * 9223372036854775808.0 AS INT64)", "s + CAST(9223372036854775808.0 AS INT64)"):
        with pytest.raises(ExpressionRefused, match="beyond its range"):
            values(expression, s=[1])


def test_too_many_operators_without_a_whole_result_are_refused_rather_than_rounded():
    """Each of the first rows makes another operator take `% 0`."""
    zeros = " + ".join(f"0 % (s - {number})" for number in range(1, 9))
    rows = {"times": [NOON], "s": [*range(1, 9), 100]}
    with pytest.raises(ExpressionRefused, match="more than 6 of its operators overflow"):
        values(f"(time + ({zeros})) % 10", **rows)
    assert 100 == values(f"s + ({zeros})", **rows)[-1]


def test_exact_results_beside_an_overflow_are_not_refused():
    assert [2.0**61, 2.0**63] == values("s * 2", s=[2**60, 2**62])
    assert [True, True, True] == values("s * 4 > s * 2", s=[2**60, 2**61, 2**62])


def test_a_function_of_neighbours_sees_the_rows_without_a_whole_result():
    found = values("time % s + time_difference(s)", times=[NOON, NOON + 1, NOON + 3], s=[10, 0, 10])
    assert 2 + 2 == found[2]
