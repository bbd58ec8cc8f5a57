"""The arithmetic of spans agrees with that of sets, for all short lists of spans over a few times."""

from itertools import combinations_with_replacement, pairwise, product

import pytest

from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import (
    MarkedSpan,
    intersection,
    joined_if_near,
    lies_in,
    meets,
    overlaps,
    spans_without,
    union,
    without_overlaps,
)

SPANS = list(combinations_with_replacement(range(-2, 3), 2))
LISTS = [spans for count in range(3) for spans in product(SPANS, repeat=count)]


def times_of(spans):
    return {time for first, last in spans for time in range(first, last + 1)}


def test_a_union_has_the_same_times_in_ascending_spans_that_do_not_touch():
    for spans in LISTS:
        assert times_of(spans) == times_of(union(spans))
        assert all(one[1] + 1 < other[0] for one, other in pairwise(union(spans)))
        assert union(spans) == [span[:2] for span in without_overlaps(MarkedSpan(*span) for span in spans)]


def test_intersection_and_difference_are_those_of_sets():
    for span, others in product(SPANS, LISTS):
        common = times_of([span]) & times_of(others)
        assert common == times_of(intersection([span], others))
        assert bool(common) == meets(span, others)
        assert times_of([span]) - common == times_of(spans_without(others, *span))


def test_two_spans_compare_like_sets():
    for one, other in product(SPANS, SPANS):
        assert bool(times_of([one]) & times_of([other])) == overlaps(MarkedSpan(*one), MarkedSpan(*other))
        assert (times_of([one]) <= times_of([other])) == lies_in(MarkedSpan(*one), [MarkedSpan(*other)])


def test_the_least_and_the_greatest_time_are_kept():
    ends = [(LEAST_TIME, LEAST_TIME), (GREATEST_TIME, GREATEST_TIME)]
    assert ends == union(ends)
    assert [(LEAST_TIME, GREATEST_TIME)] == intersection()


def test_a_write_is_not_joined_with_a_delete():
    spans = [MarkedSpan(1, 5), MarkedSpan(3, 9, "root.a")]
    assert spans == without_overlaps(spans)


@pytest.mark.parametrize(("distance", "expected"), [(2, [(1, 2), (5, 6)]), (3, [(1, 6)])])
def test_spans_are_joined_up_to_a_distance(distance, expected):
    assert expected == [span[:2] for span in joined_if_near([MarkedSpan(1, 2), MarkedSpan(5, 6)], distance=distance)]
