"""A cache stays within its limit, whatever is put into it."""

import sys
from collections.abc import Callable
from itertools import count, takewhile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.types.helpers.bounded_cache import BoundedCache


@given(st.lists(st.integers(1, 30)))
def test_only_the_newest_value_may_exceed_the_limit(sizes: list[int]) -> None:
    cache = BoundedCache[int, int](20)
    for key, size in enumerate(sizes):
        assert size == cache.put(key, size, size) == cache.get(key)
        assert sum(cache.get(earlier, 0) for earlier in range(key + 1)) <= max(20, size)


def test_values_that_fit_stay_however_often_they_are_replaced() -> None:
    cache = BoundedCache[str, int](2)
    for value, key in enumerate("abbb"):
        cache.put(key, value)
    assert (0, 3) == (cache.get("a"), cache.get("b"))


def test_a_cleared_cache_has_all_its_room_again() -> None:
    cache = BoundedCache[str, int](2)
    cache.put("a", 1)
    cache.clear()
    cache.put("b", 2)
    cache.put("c", 3)
    assert [None, 2, 3] == [cache.get(key) for key in "abc"]


def test_a_replaced_value_counts_with_its_new_size() -> None:
    cache: BoundedCache[int, int] = BoundedCache(100)
    for size in (1, 40):
        for key in range(100):
            cache.put(key, size, size)
    assert sum(cache.get(key, 0) for key in range(100)) <= 100


def interrupt(action: Callable[[], object], at_switch: int, other_thread: Callable[[], None]) -> bool:
    """Run `other_thread` in the middle of `action`. False if the action has ended before that switch.

    Python may switch threads where a call begins or ends. A profiler is told of just these places.
    """
    switches, has_run = count(), False

    def profiler(frame: object, event: str, argument: object) -> None:
        nonlocal has_run
        if next(switches) == at_switch:
            other_thread()
            has_run = True

    before = sys.getprofile()
    sys.setprofile(profiler)
    try:
        action()
    finally:
        sys.setprofile(before)
    return has_run


@pytest.mark.parametrize("other_keys", [range(10), range(100, 150)], ids=["replaces", "adds"])
@pytest.mark.parametrize("other_size", [1, 5])
@pytest.mark.parametrize("own_size", [1, 60], ids=["fits", "clears"])
def test_values_that_another_thread_puts_meanwhile_count(own_size: int, other_size: int, other_keys: range) -> None:
    def most_held(at_switch: int) -> int | None:
        cache = BoundedCache[int, int](100)

        def put_all(keys: range, size: int) -> None:
            for key in keys:
                cache.put(key, size, size)

        put_all(range(10), 5)
        if not interrupt(lambda: cache.put(99, 0, own_size), at_switch, lambda: put_all(other_keys, other_size)):
            return None
        held = []
        for key in range(200, 400):
            cache.put(key, 1)
            held.append(sum(cache.get(earlier, 0) for earlier in range(key + 1)))
        return max(held)

    # The interrupted value may be missing in the count, so it is 0 here and adds nothing to the sum.
    by_switch = list(takewhile(bool, map(most_held, count())))
    assert len(by_switch) >= 4
    assert max(by_switch) <= 100, by_switch
