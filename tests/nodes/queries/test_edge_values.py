"""Answers that are easy to get silently wrong: FLOAT, NaN, large integers, dates, FILL, clock changes, tags."""

import math
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes import asking
from tests.nodes.rig import logged_in

BERLIN = ZoneInfo("Europe/Berlin")
BIG = 1_700_000_000_000_000_000
NAN = "NaN"

SETUP = f"""
CREATE ALIGNED TIMESERIES DB.f(f FLOAT)
INSERT INTO DB.f(time, f) VALUES (1, 0.1), (2, 0.7), (3, 21.3)
CREATE ALIGNED TIMESERIES DB.n(v DOUBLE, lone DOUBLE)
INSERT INTO DB.n(time, v, lone) VALUES (1, 1.5, null), (2, NaN, NaN), (3, 3.5, null), (4, -2.0, null)
CREATE ALIGNED TIMESERIES DB.big(c INT64, i INT32, k INT32)
INSERT INTO DB.big(time, c, i, k) VALUES (1, {BIG + 1}, -2147483648, 0), (2, null, 1, 0), (3, {BIG + 3}, null, 0)
CREATE ALIGNED TIMESERIES DB.days(day DATE)
INSERT INTO DB.days(time, day) VALUES (1, '2024-02-05'), (2, '2024-11-01')
CREATE ALIGNED TIMESERIES DB.g.a(v DOUBLE TAGS(hall=n), k DOUBLE TAGS(hall=n))
CREATE ALIGNED TIMESERIES DB.g.b(v DOUBLE TAGS(hall=s), k DOUBLE)
INSERT INTO DB.g.a(time, v, k) VALUES (1, 10, 1000), (2, 40, 1000), (3, null, 1000)
INSERT INTO DB.g.b(time, v, k) VALUES (1, null, 0), (2, 7, 0)
CREATE ALIGNED TIMESERIES DB.mixed.a(v INT32)
CREATE ALIGNED TIMESERIES DB.mixed.b(v DOUBLE)
INSERT INTO DB.mixed.a(time, v) VALUES (1, 1)
INSERT INTO DB.mixed.b(time, v) VALUES (1, 2.5)
INSERT INTO DB.texts(time, s) VALUES (1, 'a!b'), (2, 'a%b'), (3, 'a\\b')
INSERT INTO DB.wide.a(time, v) VALUES (1, {BIG + 1})
INSERT INTO DB.wide.b(time, v) VALUES (1, 2.5)
"""


class Asker:
    """Asks one database in one dialect. `DB` stands for its name, and NaN comes as a text so that it compares."""

    def __init__(self, session, database):
        self.session, self.database = session, database

    def __call__(self, statement):
        with self.session.query(statement.replace("DB", self.database)) as result:
            return [
                tuple(NAN if isinstance(cell, float) and math.isnan(cell) else cell for cell in row) for row in result
            ]

    def column(self, statement, place=-1):
        return [row[place] for row in self(statement)]

    def refusal(self, statement):
        with pytest.raises(RequestError) as refused:
            self(statement)
        return str(refused.value)


@pytest.fixture(scope="module")
def dialects(node, new_name):
    database = new_name()
    with (
        InternalSession([node.client_address], time_zone=str(BERLIN)) as current,
        InternalSession([node.client_address], time_zone=str(BERLIN), dialect="2020") as old,
    ):
        current.execute(f"CREATE DATABASE {database}")
        for statement in SETUP.strip().splitlines():
            current.execute(statement.replace("DB", database))
        midnight = int(datetime(2024, 10, 25, tzinfo=BERLIN).timestamp() * 1000)
        current.insert_tablet(
            f"{database}.h", ["v"], ["INT32"], [midnight + 3_600_000 * hour for hour in range(121)], [[1] * 121]
        )
        yield {"current": Asker(current, database), "2020": Asker(old, database)}


@pytest.fixture(params=["current", "2020"])
def ask(dialects, request):
    return dialects[request.param]


# ---- conditions


@pytest.mark.parametrize(
    ("condition", "times"),
    [
        ("f = 0.1", [1]),
        ("NOT (f = 0.1)", [2, 3]),
        ("f NOT IN (0.1, 0.7)", [3]),
        ("f NOT BETWEEN 0.7 AND 21.3", [1]),
        ("f = 21.3 AND f IS NOT NULL", [3]),
        ("f >= 0.7 AND time < 10 - 1", [2, 3]),
        ("f >= 0.7 OR sin(f) > 2", [2, 3]),
        ("CAST(f AS FLOAT) = 0.7", [2]),
        ("CASE WHEN f = 0.1 THEN true ELSE false END", [1]),
        ("in_range(f, 'lower'='0.7', 'upper'='21.3')", [2, 3]),
        ("on_off(f, 'threshold'='0.7')", [2, 3]),
        ("f IN (0.1, null)", [1]),
    ],
)
def test_a_decimal_beside_a_float_is_a_float_wherever_it_is_tested(ask, condition, times):
    assert times == ask.column(f"SELECT f FROM DB.f WHERE {condition}", 0)
    assert times == [time for time, holds in ask(f"SELECT {condition} FROM DB.f") if holds]


@pytest.mark.slow
def test_the_deepest_condition_works_on_every_node(trio, new_name):
    database, condition = new_name(), "s > 0"
    for _ in range(99):
        condition = f"s = 7 OR s > 0 AND ({condition})"
    for number, node in enumerate(trio):
        with Session([node.client_address], dialect="current") as session:
            if not number:
                session.execute(f"INSERT INTO {database}.d(time, s) VALUES (1, 1.5), (2, -1)")
            assert [(1, 1.5)] == list(session.query(f"SELECT s FROM {database}.d WHERE {condition} ORDER BY TIME DESC"))


def test_having_compares_floats_as_where_does(ask):
    assert [2] == ask.column("SELECT count(f) FROM DB.f GROUP BY ([1, 4), 1ms) HAVING max_value(f) = 0.7", 0)


@pytest.mark.parametrize("condition", ["day > '2024-2-5'", "day > '2024/03/01'", "day = '20241101'"])
def test_a_date_may_have_other_spellings(ask, condition):
    assert [2] == ask.column(f"SELECT day FROM DB.days WHERE {condition}", 0)


def test_a_constant_on_the_left_is_converted_too(dialects):
    assert [2] == dialects["current"].column("SELECT day FROM DB.days WHERE '2024-03-01' < day", 0)
    assert [2, 3] == dialects["current"].column("SELECT f FROM DB.f WHERE 0.7 <= f OR sin(f) > 2", 0)


@pytest.mark.parametrize("text", ["05.02.2024", "2024-02-30", "24-2-5", "2024", "today"])
def test_what_is_no_date_is_refused(ask, text):
    assert "'2024-01-31'" in ask.refusal(f"SELECT day FROM DB.days WHERE day > '{text}'")


def test_select_last_takes_a_computed_time(ask):
    assert [2] == ask.column("SELECT LAST f FROM DB.f WHERE time < 1003 - 1000", 0)


# ---- FILL


@pytest.mark.parametrize("method", ["previous", "linear"])
@pytest.mark.parametrize("order", ["DEVICE, TIME", "DEVICE DESC", "TIME", "TIME, DEVICE DESC", "k DESC", "v"])
def test_fill_takes_no_value_of_another_device(ask, method, order):
    rows = ask(f"SELECT v, k FROM DB.g.* FILL({method}) ORDER BY {order} ALIGN BY DEVICE")
    expected = {(1, "a"): 10, (2, "a"): 40, (3, "a"): 40 if method == "previous" else None, (1, "b"): None, (2, "b"): 7}
    assert expected == {(time, device[-1]): value for time, device, value, _ in rows}


@pytest.mark.parametrize("order", ["TIME DESC", "DEVICE, TIME DESC", "TIME DESC, DEVICE"])
def test_the_previous_row_of_a_device_is_the_earlier_one(ask, order):
    rows = ask(f"SELECT v, k FROM DB.g.* FILL(previous) ORDER BY {order} ALIGN BY DEVICE")
    assert {(3, "a"): 40, (1, "b"): None}.items() <= {
        (time, device[-1]): value for time, device, value, _ in rows
    }.items()


def test_fill_takes_no_value_of_another_tag(ask):
    rows = ask("SELECT avg(v) FROM DB.g.* GROUP BY ([1, 4), 1ms), TAGS(hall) FILL(previous)")
    assert [(1, "n", 10), (1, "s", None), (2, "n", 40), (2, "s", 7), (3, "n", 40), (3, "s", 7)] == sorted(rows)


# ---- windows and groups


@pytest.mark.parametrize("counted", ["v", "v + 1"])
def test_days_follow_the_clock_and_hours_do_not(ask, counted):
    select = f"SELECT count({counted}) FROM DB.h GROUP BY ([2024-10-25, 2024-10-30), "
    days = ask(select + "1d)")
    assert [24, 24, 25, 24, 24] == [count for _, count in days]
    assert {0} == {datetime.fromtimestamp(time / 1000, BERLIN).hour for time, _ in days}
    assert [24, 24, 24, 24, 24, 1] == ask.column(select + "24h)")
    assert [48, 49, 49, 48, 24] == ask.column(select + "2d, 1d)")


@pytest.mark.parametrize("counted", ["f", "f + 1"])
def test_windows_before_the_offset_are_not_computed(ask, counted):
    select = f"SELECT count({counted}) FROM DB.f GROUP BY ([0, {10**18}), 1ms) LIMIT 2 OFFSET {10**17}"
    assert [(10**17, 0), (10**17 + 1, 0)] == ask(select)


def test_tags_keep_measurements_apart(ask):
    found = ask("SELECT avg(*) FROM DB.g.a GROUP BY TAGS(hall)")
    assert [{"n", 25, 1000}] == [set(row) for row in found]


def test_a_level_of_integers_and_decimals_has_decimals(ask):
    assert [(1, 2.5)] == ask("SELECT min_value(v), max_value(v) FROM DB.mixed.* GROUP BY LEVEL = 1")


def test_a_short_statement_that_means_too_many_columns_is_refused(ask):
    items, prefixes = ",".join(["*"] * 300), ",".join(["DB.big"] * 300)
    assert "270000 times" in ask.refusal(f"SELECT {items} FROM {prefixes}")


# ---- NaN: the values are 1.5, NaN, 3.5 and -2


@pytest.mark.parametrize(
    ("selected", "in_current", "in_2020"),
    [
        ("max_value(v), min_value(v), extreme(v)", [(3.5, -2, 3.5)], [(NAN, -2, NAN)]),
        ("max_value(v + 0), min_value(v + 0), extreme(v + 0)", [(3.5, -2, 3.5)], [(NAN, -2, NAN)]),
        ("max_value(lone), min_value(lone), extreme(lone)", [(NAN, NAN, NAN)], [(NAN, NAN, NAN)]),
        ("max_by(time, v), min_by(time, v), max_by(time, lone)", [(3, 4, 2)], [(2, 4, 2)]),
        ("sum(v), avg(v), stddev(v), count(v)", [(NAN, NAN, NAN, 4)], [(NAN, NAN, NAN, 4)]),
        ("top_k(v, 'k'='1')", [(3, 3.5)], [(2, NAN)]),
        ("M4(v, 'windowSize'='4')", [(1, 1.5), (3, 3.5), (4, -2)], [(1, 1.5), (2, NAN), (4, -2)]),
    ],
)
def test_functions_follow_the_rule_for_nan(dialects, selected, in_current, in_2020):
    assert [in_current, in_2020] == [ask(f"SELECT {selected} FROM DB.n") for ask in dialects.values()]


@pytest.mark.parametrize("value", ["v", "v + 0"])
@pytest.mark.parametrize(
    ("condition", "in_current", "in_2020"),
    [
        ("{} > 2", [3], [2, 3]),
        ("NOT ({} > 2)", [1, 2, 4], [1, 4]),
        ("{} != 1.5", [2, 3, 4], [2, 3, 4]),
        ("{} = NaN", [], [2]),
        ("{} < NaN", [], [1, 3, 4]),
    ],
)
def test_conditions_follow_the_rule_for_nan(dialects, value, condition, in_current, in_2020):
    select = f"SELECT v FROM DB.n WHERE {condition.format(value)}"
    assert [in_current, in_2020] == [ask.column(select, 0) for ask in dialects.values()]


def test_of_both_infinities_the_positive_one_is_extreme(ask):
    assert [(math.inf,)] == ask("SELECT extreme((f - 1) / 0) FROM DB.f")


def test_nan_swallows_no_later_rows(ask):
    assert [1, 1, 2] == ask.column("SELECT count(v) FROM DB.n GROUP BY VARIATION(v, 100)")


# ---- integers


def test_large_integers_are_subtracted_before_they_become_decimals(ask):
    assert [(3, 2, 1, 2)] == ask("SELECT diff(c), derivative(c), difference(c) FROM DB.big")
    assert [(2, 1)] == ask("SELECT variance(c), stddev_pop(c) FROM DB.big")
    assert [BIG + 1, BIG + 2, BIG + 3] == ask.column("SELECT k, c FROM DB.big FILL(linear)")
    assert [1, 1] == ask.column("SELECT count(c) FROM DB.big GROUP BY VARIATION(c, 1)")


@pytest.mark.parametrize(
    "selected", ["c + 0", "round(c)", "floor(c)", "CASE WHEN k = 0 THEN c END", "max_value(c) - 0"]
)
def test_a_result_that_double_would_round_is_refused(ask, selected):
    assert "CAST(... AS INT64)" in ask.refusal(f"SELECT {selected} FROM DB.big WHERE time = 1")
    assert [BIG + 1] == ask.column(f"SELECT CAST({selected} AS INT64) FROM DB.big WHERE time = 1")
    assert [float(BIG)] == ask.column(f"SELECT CAST({selected} AS DOUBLE) FROM DB.big WHERE time = 1")


SUMS = {
    "large": [2**53 + 1, -(2**53)],
    "total": [2**52 + 1, 2**52, 2**52],
    "cancelled": [2**53 - 1, 2**53 - 2, 1 - 2**53, 1 - 2**53],
    "exact": [2**52, 2**52 - 2, 1],
}


@pytest.fixture(scope="module")
def sums(trio, new_name):
    """A device with a series for each of `SUMS`, and enough small ones to be aggregated together."""
    device = f"{new_name()}.d"
    with Session([trio[0].client_address]) as session:
        for name, values in (SUMS | {f"small{number}": [number, 1] for number in range(6)}).items():
            session.insert_tablet(device, [name], ["INT64"], range(len(values)), [values])
    return device


@pytest.mark.parametrize("dialect", ["current", "2020"])
@pytest.mark.parametrize(
    "rest", ["", "WHERE exact > 0 OR time > 2", "GROUP BY ([0, 9), 9ms)", "GROUP BY ([0, 9), 9ms, 3ms) LIMIT 1"]
)
def test_a_sum_or_mean_that_double_may_round_is_refused(trio, sums, dialect, rest):
    small = ", ".join(f"sum(small{number})" for number in range(6))
    for node in trio:
        with Session([node.client_address], dialect=dialect) as session:
            ask = Asker(session, sums)
            for call in ("sum(large)", "avg(large)", "sum(total)", "sum(cancelled)", f"{small}, sum(total)"):
                assert "CAST(... AS DOUBLE)" in ask.refusal(f"SELECT {call} FROM DB {rest}"), call
            (row,) = ask(f"SELECT {small}, sum(exact), max_value(large), sum(CAST(total AS DOUBLE)) FROM DB {rest}")
            assert (6, 2**53 - 1, 2**53 + 1, 3 * 2**52) == row[-4:]
            assert [pytest.approx(2**52)] == ask.column(f"SELECT avg(total) FROM DB {rest}")


def test_plain_clients_of_2020_get_rounded_sums(trio, sums):
    with logged_in(trio[0]) as session:
        assert [[0.0, 0.0]] == asking.ask(session, f"SELECT sum(large), avg(large) FROM {sums}").values


def test_a_level_of_large_integers_and_decimals_is_refused(ask):
    assert "CAST(... AS DOUBLE)" in ask.refusal("SELECT max_value(v) FROM DB.wide.* GROUP BY LEVEL = 2")


@pytest.mark.parametrize("selected", ["abs({})", "-{}", "difference({})", "non_negative_difference({})"])
def test_an_integer_never_wraps_around(ask, selected):
    assert "CAST(... AS INT64)" in ask.refusal(f"SELECT {selected.format('i')} FROM DB.big")
    assert 2**31 <= ask.column(f"SELECT {selected.format('CAST(i AS INT64)')} FROM DB.big")[0]


# ---- options


@pytest.mark.parametrize(
    ("selected", "words"),
    [
        ("top_k(f, 'k'='1', 'n'='2')", "no option 'n': it has k"),
        ("avg(f, 'unit'='s')", "no option 'unit': it has none"),
        ("diff(f, 'ignoreNull'='no')", "true or false as 'ignoreNull', not 'no'"),
        ("const(f, 'value'='1', 'type'='INT')", "as 'type', not 'INT'"),
        ("count_if(f > 0, 1, ignoreNull=no)", "true or false as 'ignoreNull', not 'no'"),
        ("round(f, 'x')", "actual data type: TEXT"),
        ("round(f, NaN)", "needs a number, not NaN"),
        ("substring(CAST(f AS TEXT), 'x')", "actual data type: TEXT"),
        ("replace(CAST(f AS TEXT), 1, 2)", "actual data type: INT64"),
        ("replace(CAST(f AS TEXT), '', 'x')", "the string to replace is empty"),
        ("CAST(f AS TEXT) LIKE 'a' ESCAPE 'xy'", "ESCAPE takes one character, not 'xy'"),
        ("on_off(f)", "a number as 'threshold'"),
        ("string_contains(CAST(f AS TEXT))", "a string as 's'"),
        ("M4(f, 'timeInterval'='1m')", "a whole number from 1 on as 'timeInterval', not '1m'"),
    ],
)
def test_a_wrong_option_is_refused(ask, selected, words):
    assert words in ask.refusal(f"SELECT {selected} FROM DB.f")


@pytest.mark.parametrize(
    ("grouping", "words"),
    [("CONDITION(f, keep >= 1)", "should be BOOLEAN"), ("VARIATION(f, 0, ignoreNull=no)", "true or false, not 'no'")],
)
def test_a_wrong_grouping_is_refused(ask, grouping, words):
    assert words in ask.refusal(f"SELECT count(f) FROM DB.f GROUP BY {grouping}")


@pytest.mark.parametrize(
    ("pattern", "times"),
    [("'a!!b' ESCAPE '!'", [1]), ("'a!%b' ESCAPE '!'", [2]), ("'a\\b' ESCAPE ''", [3]), ("'a%%b' ESCAPE '%'", [2])],
)
def test_like_follows_its_escape_character(ask, pattern, times):
    assert times == ask.column(f"SELECT s FROM DB.texts WHERE s LIKE {pattern}", 0)


def test_a_substring_may_be_longer_than_any_string(ask):
    assert ["!b"] == ask.column(f"SELECT substring(s, 2, {2**63 - 1}) FROM DB.texts LIMIT 1")


def test_a_random_sample_has_one_point_of_each_bucket(ask):
    select = "SELECT equal_size_bucket_random_sample(v, 'proportion'='0.1') FROM DB.h"
    every, sample = ask.column("SELECT v FROM DB.h", 0), ask.column(select, 0)
    assert list(range(13)) == [every.index(time) // 10 for time in sample]
    assert sample == ask.column(select, 0) != every[::10]
