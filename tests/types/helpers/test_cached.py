"""A cached property of one object never waits for that of another."""

import threading
from concurrent.futures import ThreadPoolExecutor

from iotdb_cluster.types.helpers.cached import cached_property


class Request:
    def __init__(self, read):
        self.read = read

    @cached_property
    def body(self):
        return self.read()


def test_the_value_is_computed_once():
    request = Request(iter("ab").__next__)
    assert ["a", "a"] == [request.body, request.body]


def test_two_objects_compute_their_values_at_the_same_time():
    both = threading.Barrier(2, timeout=10)
    with ThreadPoolExecutor(2) as threads:
        assert {0, 1} == set(threads.map(lambda _: Request(both.wait).body, range(2)))
