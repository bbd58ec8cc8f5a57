"""A cache stays within its limit, whatever is put into it."""

from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.types.bounded_cache import BoundedCache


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
