"""The cache of devices and measurements is limited by its bytes."""

import pytest

from iotdb_cluster.services.known_requests import KnownRequests


@pytest.mark.parametrize(("kib", "kept"), [(10, 100), (512, 16)])
def test_many_small_requests_are_kept_and_the_newest_large_ones(kib: int, kept: int) -> None:
    known: KnownRequests[int] = KnownRequests()
    requests = [bytes([number]) * kib * 1024 for number in range(100)]
    for number, lists in enumerate(requests):
        known.keep(lists, number)
    assert list(range(100 - kept, 100)) == [number for lists in requests for _, number in known.find(lists, 0)]
