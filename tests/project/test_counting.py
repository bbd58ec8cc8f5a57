"""A count of work does not depend on when the garbage collector runs."""

import gc

import pytest

from tests.counting import calls_in, lines_in


class Cycle:
    """Only the collector can free it, and then calls its finalizer."""

    def __init__(self):
        self.itself = self

    def __del__(self):
        pass


@pytest.mark.parametrize("count_in", [calls_in, lines_in])
def test_the_finalizers_of_earlier_work_are_not_counted(count_in):
    def enough_lists_for_a_collection():
        return [[] for _ in range(10 * gc.get_threshold()[0])]

    gc.collect()
    without_garbage = count_in(enough_lists_for_a_collection)
    Cycle()
    assert without_garbage == count_in(enough_lists_for_a_collection)
