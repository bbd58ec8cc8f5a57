"""A cache whose values expire with their version, and which stays useful for more keys than it can hold."""

from iotdb_cluster.types.helpers.versioned_cache import REFUSALS_PER_VALUE, VersionedCache

OLD, NEW = object(), object()


def use(cache, keys, version=OLD):
    """Look up each key, and put it if it is missing. Return the numbers of hits and of computed values."""
    hits = computed = 0
    for key in keys:
        if cache.get(version, key):
            hits += 1
        elif cache.admits(version):
            cache.put(version, key, True, 10)
            computed += 1
    return hits, computed


def test_values_expire_with_their_version():
    cache = VersionedCache(100)
    assert [(1, 1), (0, 1), (0, 1)] == [use(cache, "aa"), use(cache, "a", NEW), use(cache, "a")]


def test_a_value_that_was_computed_for_an_expired_version_is_not_kept():
    cache = VersionedCache(100)
    assert cache.admits(OLD)
    assert cache.admits(NEW)
    cache.put(OLD, "a", True, 10)
    assert cache.get(NEW, "a") is None


def test_keys_that_come_in_turn_and_outgrow_the_cache_still_hit_and_are_rarely_computed():
    hits, computed = use(VersionedCache(1_000), list(range(200)) * 100)
    assert hits > 0.4 * 20_000
    assert computed < 20_000 / REFUSALS_PER_VALUE


def test_a_full_cache_makes_room_for_the_keys_that_have_replaced_its_own():
    cache = VersionedCache(30)
    use(cache, "abc")
    use(cache, "xy" * 2 * REFUSALS_PER_VALUE)
    assert (2, 0) == use(cache, "xy")


def test_a_value_that_may_never_repeat_is_admitted_from_its_second_time_on():
    cache, version = VersionedCache(100), object()
    assert [False, False, True, True] == [cache.admits(version, if_seen) for if_seen in ("a", "b", "a", "a")]
