"""Lists of time ranges, and the spans by which a backlog remembers them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.time_lists import gaps_of, grouped
from iotdb_cluster.types import spans
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, joined, listed_deletes, union

times = st.integers(-5, 40)
time_sets = st.sets(times, min_size=1)


def list_of(points):
    return SpanList.of(union((time, time) for time in points))


def times_in(ranges):
    return {time for first, last, *_ in ranges for time in range(first, last + 1)}


@given(time_sets, times, times)
def test_a_list_is_searched_like_its_times(points, first, last):
    expected = {time for time in points if first <= time <= last}
    listed = list_of(points)
    assert (expected, bool(expected)) == (times_in(listed.within(first, last)), listed.meets(first, last))
    assert ((min(expected), max(expected)) if expected else None) == listed.extent(first, last)
    assert first > last or (len(expected) == last - first + 1) == listed.covers(first, last)


@given(st.lists(st.sets(st.sampled_from([LEAST_TIME, GREATEST_TIME]) | times), max_size=3))
def test_the_gaps_of_lists_have_all_other_times(sets):
    expected = spans.spans_without((time, time) for points in sets for time in points)
    assert expected == list(gaps_of(*map(list_of, sets)))


def test_series_with_the_same_times_share_an_item():
    early, late, both = list_of([1]), list_of([3]), list_of([1, 3])
    deleted = [
        ("a", ("u", "v"), early),
        ("a", ("u",), late),
        ("a", ("w",), both),
        ("b", ("u",), both),
        ("c", ("u",), SpanList()),
    ]
    expected = [("a", ("u", "w"), both), ("a", ("v",), early), ("b", ("u",), both)]
    assert expected == grouped(DeletedTimes(*each) for each in deleted)


@given(st.sets(st.sampled_from([LEAST_TIME, GREATEST_TIME]) | times))
def test_the_stored_form_keeps_all_times(points):
    assert list_of(points) == SpanList.of_steps(list_of(points).steps())


@pytest.mark.parametrize("steps", [[1], [5, -1], [5, 0, 0, 0], [5, 1, -3, 0], [GREATEST_TIME, 1], [LEAST_TIME - 1, 1]])
def test_an_invalid_list_is_refused(steps):
    with pytest.raises(ValueError, match="time range"):
        SpanList.of_steps(steps)


@given(time_sets, time_sets)
def test_the_spans_of_a_deletion_name_just_its_series_and_times(of_pump, of_fan):
    deleted = [
        DeletedTimes("root.a.pump", ("bar", "`x\ny`"), list_of(of_pump)),
        DeletedTimes("root.a.fan.motor", ("bar",), list_of(of_fan)),
    ]
    recorded = joined(listed_deletes(deleted))
    expected = {"pump.bar": of_pump, "pump.`x\ny`": of_pump, "fan.motor.bar": of_fan, "fan.bar": set()}
    for name, points in expected.items():
        path = f"root.a.{name}"
        assert points == times_in(part for span in recorded for part in span.listed_in(path, span.first, span.last))
        assert points <= times_in(span for span in map(MarkedSpan.blurred, recorded) if span.pattern.matches(path))


def test_the_spans_leave_out_long_gaps():
    recorded = listed_deletes([DeletedTimes("root.a.d", ("v",), list_of([0, 2, 4, 1_000_000]))])
    assert [(0, 4), (1_000_000, 1_000_000)] == [span[:2] for span in recorded]


@pytest.mark.parametrize(("limit", "value"), [("LISTED_SPANS_MAX", 2), ("LISTED_CHARACTERS_MAX", 100)])
def test_lists_beyond_a_limit_become_approximate(monkeypatch, limit, value):
    monkeypatch.setattr(spans, limit, value)
    recorded = [listed_deletes([DeletedTimes("root.a.d", ("v",), list_of([time]))])[0] for time in (10, 20, 30)]
    kept = joined(recorded)
    assert [SpanKind.LISTED_DELETE] * 2 == [span.kind for span in kept[:2]]
    assert (MarkedSpan(30, 30, "root.a.d.v"),) == kept[2:]
