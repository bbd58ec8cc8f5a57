"""Times and durations as people write them."""

from datetime import UTC, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.errors import RequestError, SqlError, SqlTreeRefused
from iotdb_cluster.sql.times import UNITS_NS, BadTime, duration_of, time_literal, timestamp_of
from iotdb_cluster.types.precision import GREATEST_TIME, Precision
from tests.sql.reading import GRAMMARS, NOW_MS, ZONE, read

FEBRUARY = 1_580_673_906_000
"""2020-02-03 04:05:06 at +08:00."""


@pytest.mark.parametrize(
    "text, time",
    [
        ("2020-02-03 04:05:06", FEBRUARY),
        ("2020-02-03T04:05:06", FEBRUARY),
        ("2020/02/03 04:05:06", FEBRUARY),
        ("2020/02/03T04:05:06.789", FEBRUARY + 789),
        ("2020-02-03 04:05:06.789+09:00", FEBRUARY + 789 - 3_600_000),
        ("2020-02-03 04:05:06-01:30", FEBRUARY + 34_200_000),
        ("2020-02-02 20:05:06+00:00", FEBRUARY),
        ("1969-12-31 23:59:59.999+00:00", -1),
        ("2020-02-29 00:00:00+00:00", 1_582_934_400_000),
        ("2020-02-02 20:05:06Z", FEBRUARY),
        ("2020-02-03 04:05", FEBRUARY - 6_000),
        ("2020-02-03T04:05+09:00", FEBRUARY - 3_606_000),
        ("2020-02-03", FEBRUARY - 14_706_000),
    ],
)
def test_a_time_in_its_forms(text, time):
    assert time == timestamp_of(text, ZONE)
    for grammar in GRAMMARS:
        assert time == read(f"SELECT * FROM root WHERE time = {text}", grammar).where.arguments[1].value


@pytest.mark.parametrize(
    "text",
    [
        "2020-13-03 04:05:06",
        "2019-02-29 04:05:06",
        "2020-02-30 04:05:06",
        "2020-00-01 04:05:06",
        "2020-02-03 24:00:00",
        "2020-02-03 04:60:06",
        "2020-02-03 04:05:60",
        "2020-02-03 4:05:06",
        "2020-2-3 04:05:06",
        "2020/2/3T04:05:06.5",
        "2020-02/03 04:05:06",
        "20-02-03 04:05:06",
        "0000-02-03 04:05:06",
        "2020-02-03  04:05:06",
        "2020-02-03t04:05:06",
        "2020-02-03 04:05:06.7891",
        "2020-02-03 04:05:06.78",
        "2020-02-03 04:05:06+8:00",
        "2020-02-03 04:05:06+18:01",
        "2020-02-03 04:05:06+08:60",
        "0001-01-01 00:00:00+01:00",
    ],
)
def test_a_time_that_does_not_exist_is_refused_with_its_position(text):
    with pytest.raises(SqlTreeRefused) as caught:
        read(f"INSERT INTO root.a(timestamp, s) VALUES({text}, 1)")
    assert (303, 41, text) == (caught.value.code, caught.value.column, caught.value.token)


@pytest.mark.parametrize(
    "text",
    ["2020.02.03 04:05:06", "2020-02-03 04", "2020-02-03+08:00", "now", "-100", "now() - 1d"],
)
def test_wrong_forms_of_times_are_syntax_errors(text):
    with pytest.raises(SqlError) as caught:
        read(f"INSERT INTO root.a(timestamp, s) VALUES({text}, 1)")
    assert 401 == caught.value.code


def test_a_time_has_the_offset_that_its_zone_had_on_that_day():
    berlin = ZoneInfo("Europe/Berlin")
    assert timestamp_of("2020-01-15 12:00:00+01:00", UTC) == timestamp_of("2020-01-15 12:00:00", berlin)
    assert timestamp_of("2020-07-15 12:00:00+02:00", UTC) == timestamp_of("2020-07-15 12:00:00", berlin)
    # The clocks went from 02:00 to 03:00, and from 03:00 to 02:00.
    assert timestamp_of("2020-03-29 03:30:00+02:00", UTC) == timestamp_of("2020-03-29 02:30:00", berlin)
    assert timestamp_of("2020-10-25 02:30:00+02:00", UTC) == timestamp_of("2020-10-25 02:30:00", berlin)


@pytest.mark.parametrize(
    "zone", [timezone(timedelta(hours=-14)), ZoneInfo("Asia/Shanghai"), ZoneInfo("America/New_York")]
)
def test_the_first_and_the_last_day_are_times_in_every_zone(zone):
    assert timestamp_of("0001-01-02 00:00:00", zone) < timestamp_of("9999-12-31 23:59:59.999", zone)


@given(st.integers(min_value=-62_135_596_800_000, max_value=GREATEST_TIME))
def test_the_text_of_a_time_is_that_time_where_no_sign_is_allowed(time):
    assert time == read(f"INSERT INTO root.a(timestamp, s) VALUES({time_literal(time)}, 1)").times[0]


# ---- durations


@pytest.mark.parametrize("unit", UNITS_NS)
def test_each_unit_in_any_case(unit):
    found = duration_of(f"3{unit}", Precision.NS)
    assert 3 * UNITS_NS[unit] == found == duration_of(f"003{unit.upper()}", Precision.NS)


def test_units_are_joined_and_a_month_is_not_a_minute():
    assert 93_600_000 == duration_of("1d2h")
    assert 30 * 86_400_000 + 60_000 == duration_of("1mo1m")
    assert 61_001 == duration_of("1m1s1ms")


@pytest.mark.parametrize("text", ["0ms", "0d0h", "1us", "1d5ns", "99999999999999999999ms", "300000000y"])
def test_a_duration_is_at_least_a_millisecond_and_fits_in_64_bits(text):
    with pytest.raises(BadTime):
        duration_of(text)
    with pytest.raises(SqlError) as caught:
        read(f"SELECT count(s) FROM root.a GROUP BY([0, 10], {text})")
    assert (401, 47, text) == (caught.value.code, caught.value.column, caught.value.token)


@pytest.mark.parametrize("text", ["10", "1x", "d1", "1d 2h", "1.5d", "-1d", "1dd"])
def test_wrong_forms_of_durations_are_syntax_errors(text):
    with pytest.raises(SqlError):
        read(f"SELECT count(s) FROM root.a GROUP BY([0, 10], {text})")


# ---- what is remembered


def test_a_statement_that_needs_the_clock_is_not_cached():
    text = "SELECT * FROM root WHERE time > now() - 1d"
    times = [read(text, zone=UTC, now=now_ms).where.arguments[1].value for now_ms in (NOW_MS, NOW_MS + 5)]
    assert [NOW_MS - 86_400_000, NOW_MS - 86_400_000 + 5] == times


def test_a_statement_that_needs_the_time_zone_is_cached_for_each_zone():
    text = "SELECT * FROM root WHERE time > 1970-01-01 00:00:00"
    times = [read(text, zone=zone, now=0).where.arguments[1].value for zone in (UTC, ZONE, UTC)]
    assert [0, -8 * 3_600_000, 0] == times


def test_other_queries_are_cached():
    text = "SELECT * FROM root WHERE time > 1970-01-01 00:00:00+01:00 AND s = 7"
    assert read(text, zone=UTC, now=0) is read(text, zone=UTC, now=1)


def test_only_queries_are_cached():
    for text in ("CREATE USER anna 'secret'", "INSERT INTO root.a(timestamp, s) VALUES(1, 1)"):
        assert read(text) == read(text)
        assert read(text) is not read(text)
    assert "secret" not in repr(read("CREATE USER anna 'secret'"))


# ---- microseconds and nanoseconds


@pytest.mark.parametrize("grammar", GRAMMARS)
def test_times_and_durations_count_in_the_unit_of_the_cluster(grammar):
    text = "DELETE FROM root.a.b WHERE time >= 2020-02-02 20:05:06.123456789Z AND time < now() + 1s2us"
    for precision, per_second, first in (
        (Precision.MS, 10**3, FEBRUARY + 123),
        (Precision.US, 10**6, FEBRUARY * 10**3 + 123_456),
        (Precision.NS, 10**9, FEBRUARY * 10**6 + 123_456_789),
    ):
        if precision is Precision.MS:
            with pytest.raises(RequestError, match="finer than ms"):
                read(text, grammar, zone=UTC, now=5, precision=precision)
            text_here = text.replace("2us", "")
        else:
            text_here = text
        found = read(text_here, grammar, zone=UTC, now=5, precision=precision)
        last = 5 + per_second + (2 * precision.per_ms // 1000) - 1
        assert (first, last) == (found.first, found.last)


def test_a_date_that_nanoseconds_cannot_hold_is_refused():
    assert 2**63 - 1 == timestamp_of("2262-04-11 23:47:16.854775807Z", None, Precision.NS)
    for text in ("2262-04-11 23:47:16.854775808Z", "1600-01-01", "9999-12-31"):
        with pytest.raises(BadTime, match="from September 1677 to April 2262"):
            timestamp_of(text, UTC, Precision.NS)


def test_the_text_of_an_early_time_has_all_its_digits():
    for precision in Precision:
        assert -1 == timestamp_of(time_literal(-1, precision), None, precision)


def test_a_time_to_live_is_in_milliseconds_whatever_the_unit_of_times():
    for grammar in GRAMMARS:
        assert 3_600_000 == read("SET TTL TO root.a 1h", grammar, zone=UTC, now=0, precision=Precision.NS).ttl_ms
