"""The cache of devices and measurements is limited by its bytes."""

import pytest

from iotdb_cluster.services.known_requests import KnownRequests


@pytest.mark.parametrize(("kib", "kept"), [(10, 100), (512, 16)])
def test_many_small_requests_are_kept_and_few_large_ones(kib: int, kept: int) -> None:
    known: KnownRequests[int] = KnownRequests()
    requests = [bytes([number]) * kib * 1024 for number in range(100)]
    for number, lists in enumerate(requests):
        known.keep(lists, number)
        assert [(len(lists), number)] == known.find(lists, 0)
    found = [(lists[0], number) for lists in requests for _, number in known.find(lists, 0)]
    assert kept == len(found)
    assert all(asked == number for asked, number in found)


def test_most_requests_are_known_if_a_few_too_many_collectors_take_turns() -> None:
    known: KnownRequests[None] = KnownRequests()
    requests = [number.to_bytes(2) for number in range(280)] * 10
    misses = 0
    for lists in requests:
        if not known.find(lists, 0):
            misses += 1
            known.keep(lists, None)
    assert misses < len(requests) / 3
