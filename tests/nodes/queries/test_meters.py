"""`increase` with the faults of real meters, null arguments, and the warnings of time-weighted aggregates."""

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from tests.nodes.queries.sensor import DAY, HOUR, MINUTE, Sensor

POSITIVE = "CASE WHEN s > 0 THEN s END"
RESTART, LEAP, GAP, RETURN = "assumed a restart", "leap across zero", "left out the rise", "towards zero"
BAD = "bad reading"


@pytest.fixture
def meter(node, database):
    """A meter whose session is not guarded, so that doubtful steps have a result. `test_doubts.py` has the refusals."""
    with InternalSession([node.client_address], time_zone="UTC") as session:
        yield Sensor(session, f"{database}.d")


def each_hour(*values):
    return {hour * HOUR: value for hour, value in enumerate(values)}


def warned_of(meter):
    return [
        words
        for words in (RESTART, LEAP, GAP, RETURN, BAD)
        if words in (meter.session.warning or "").partition(". ")[0]
    ]


METERS = {
    "jitter": ([8123.4, 8123.5, 8123.4, 8123.6], 0.2, []),
    "a fall of just a tenth": ([100, 90, 101], 1, []),
    "a restart": ([98, 100, 9, 15], 17, [RESTART]),
    "a fall that ends too high for a restart": ([98, 100, 89, 89.5], 2.5, [BAD]),
    "wrong zeros": ([5_200, 5_201, 0, 0, 5_204, 5_206], 3, [BAD]),
    "a wrong zero, and a wrong reading after it": ([5_200, 5_201, 0, 2_100, 5_204, 5_206], 3, [BAD]),
    "a spike": ([5_200, 5_201, 3e38, 5_204, 5_206], 3, [BAD]),
    "an unsigned register wraps": ([65_520, 65_530, 4], 14, [RESTART]),
    "a signed register wraps": ([32_760, 32_766, -32_764, -32_758], 12, [LEAP]),
    "a signed register passes zero": ([-50, -20, 10, 40], 30, [RETURN]),
    "an error code": ([700, 701, -9_999, -9_999, 704, 706], 3, [LEAP]),
    "an error code at zero": ([0, -9_999, 0, 2], 2, [LEAP]),
    "the error code -1": ([40, 41, -1, 43, 44], 2, [LEAP]),
    "a daily counter restarts just below zero": ([0, 14, -0.2, 0.5], 14, [LEAP]),
    "a meter runs backwards": ([-7_000, -7_001, -7_002, -7_003], -3, []),
    "such a meter restarts": ([-80_000, -80_050, -20, -70], -100, [LEAP]),
    "such a meter has jitter": ([-50, -49, -52], -2, []),
}


@pytest.mark.parametrize(("values", "rise", "warnings"), METERS.values(), ids=METERS)
def test_a_step_counts_alike_within_a_window_and_across_its_border(meter, values, rise, warnings):
    meter.reports(each_hour(*values))
    assert [pytest.approx(rise)] == meter.ask("increase(s)")
    assert warnings == warned_of(meter)
    assert pytest.approx(rise) == sum(meter.hourly("increase(s)", len(values)))
    assert warnings == warned_of(meter)


@pytest.mark.parametrize("after_restart", [0, -0.25])
def test_a_small_negative_total_that_restarts_gets_a_warning_with_a_remedy_that_works(meter, after_restart):
    meter.reports(each_hour(0, -1, -2, after_restart, -3))
    assert [-5 - after_restart] == meter.ask("increase(s)")
    assert [RETURN] == warned_of(meter)
    assert f"{meter.path}.s at 1970-01-01T03:00:00+00:00" in meter.session.warning
    assert "-increase(-s, 'restarts'='true')" in meter.session.warning
    assert [-5] == meter.ask("-increase(-s, 'restarts'='true')")


def test_without_restarts_each_step_counts_as_it_is(meter):
    meter.reports(each_hour(900, 400, -300, 50))
    assert [0, -500, -700, 350] == meter.hourly("increase(s, 'restarts'='false')", 4)
    assert meter.session.warning is None


def test_large_steps_that_cancel_are_not_rounded_silently(meter):
    meter.reports(each_hour(2**62, 2**62 - 2**57, 2**62 + 1), "INT64")
    with pytest.raises(RequestError, match="may round"):
        meter.ask("increase(s)")


def test_any_gap_is_bridged_and_a_silent_meter_gives_null_after_a_day(meter):
    meter.reports({-900 * DAY: 100, HOUR: 170, 3 * DAY: 240})
    assert [70, 0, None, 70, None] == meter.ask("increase(s)", f"GROUP BY ([0, {5 * DAY}), 1d)")
    assert meter.session.warning is None


def test_a_rise_beyond_max_gap_is_reported_unless_it_is_zero(meter):
    meter.reports({-9 * DAY: 100, 0: 170, 9 * DAY: 170})
    assert [0] == meter.ask("increase(s, 'max_gap'='1d')", "WHERE time >= 0")
    assert [GAP] == warned_of(meter)
    assert [0] == meter.ask("increase(s, 'max_gap'='1d')", "WHERE time > 0")
    assert meter.session.warning is None


def test_the_warning_names_the_first_restart_and_a_remedy_that_works(meter):
    meter.reports(each_hour(5_200, 5_201, 0, 5_202, 0, 5_203))
    meter.ask("increase(s)")
    assert f"{meter.path}.s at 1970-01-01T02:00:00+00:00" in meter.session.warning
    assert f"increase({POSITIVE}, 'restarts'='false')" in meter.session.warning
    assert [0, 1, 0, 1, 0, 1] == meter.hourly(f"increase({POSITIVE})", 6)
    assert meter.session.warning is None
    meter.ask("increase(s)", f"GROUP BY ([{HOUR}, {7 * HOUR}), 1h, 5h)")
    assert meter.session.warning is None, "all doubtful steps lie between the windows"


def test_a_fall_is_judged_by_changes_at_any_distance_from_the_range(meter):
    zeros = dict.fromkeys(range(-90 * DAY, 90 * DAY, DAY), 0)
    meter.reports({-99 * DAY: 5_200, **zeros, 90 * DAY: 5_300})
    for bounds in (f"time < {-80 * DAY}", f"time > {80 * DAY}"):
        assert ([0], [BAD]) == (meter.ask("increase(s)", f"WHERE {bounds}"), warned_of(meter))


def test_later_pages_and_select_into_warn_too(meter):
    meter.reports({0: 50, 199_999: 1})
    assert 1 == meter.ask("increase(s)", "GROUP BY ([0, 200000), 1ms)")[-1]
    assert [RESTART] == warned_of(meter)
    meter.session.execute(f"SELECT increase(s) INTO {meter.path}(rise) FROM {meter.path}")
    assert [RESTART] == warned_of(meter)


def test_the_reading_before_the_range_is_found_behind_any_number_of_skipped_ones(meter):
    zeros = dict.fromkeys(range(-90 * DAY, HOUR, HOUR), 0)
    meter.reports({-99 * DAY: 3, -98 * DAY: 5, **zeros, HOUR: 9})
    assert [None, 4] == meter.hourly(f"increase({POSITIVE})", 2)


def test_no_value_holds_after_a_null_and_no_line_leads_to_it(meter):
    meter.reports({-HOUR: 7, -1: -9_999, HOUR: 2, 90 * MINUTE: -9_999, 105 * MINUTE: 8, 150 * MINUTE: -9_999})
    assert [None, 4, 8, None] == meter.hourly(f"time_weighted_avg({POSITIVE})", 4)
    assert [None, 3, 4, None] == meter.hourly(f"time_weighted_sum({POSITIVE}, 'method'='linear', 'unit'='1h')", 4)
    assert [None, 30, 0, None] == meter.hourly(f"time_in_state({POSITIVE}, 'value'='2', 'unit'='1m')", 4)


def test_the_refusal_of_a_condition_advises_null_and_not_zero(meter):
    meter.reports({0: 1})
    with pytest.raises(RequestError, match=rf"increase\({POSITIVE}\)"):
        meter.ask("increase(s)", "WHERE s > 0")


def test_a_query_without_a_time_range_has_a_warning(meter):
    meter.reports({0: 10, 30 * MINUTE: 10, HOUR: 50})
    assert [48.4] == meter.ask("time_weighted_avg(s)")
    assert "time <= now()" in meter.session.warning
    assert [10] == meter.ask("time_weighted_avg(s)", "WHERE time <= 1970-01-01T01:00:00+00:00")
    assert meter.session.warning is None
    meter.hourly("time_weighted_avg(s)", 30)
    assert meter.session.warning is None


def test_the_manuals_case_leaves_out_nan(meter):
    meter.reports(each_hour(4, float("nan"), 6))
    assert [4, None, 6] == meter.hourly("time_weighted_avg(CASE WHEN s = s THEN s END)", 3)
