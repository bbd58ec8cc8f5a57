"""A full garbage collection waits until large requests have freed their objects, but not for ever."""

import subprocess
import sys
from types import SimpleNamespace

import pytest

from iotdb_cluster.system.full_collections import (
    POSTPONED_CHECKS_MAX,
    REMEMBERED_CHECKS,
    SURPLUS_BLOCKS,
    FullCollections,
)

USUAL = 300_000
MANY = 100_000
"""So many young collections make a full one due at any size."""


@pytest.fixture
def heap():
    return SimpleNamespace(blocks=USUAL, is_short=False)


@pytest.fixture
def collections(heap):
    return FullCollections(lambda: heap.blocks, lambda: heap.is_short)


def test_a_collection_needs_new_objects_in_proportion_to_the_old_ones(collections):
    assert [False, True] == [collections.should_run(young) for young in (9, 10)]
    large = FullCollections(lambda: 10 * USUAL, lambda: False)
    # Each of these collections stands for 22,000 new objects, so 34 of them make a quarter of the old ones.
    assert [False, True] == [large.should_run(young) for young in (33, 34)]


def test_a_collection_waits_until_a_large_request_has_ended(heap, collections):
    runs = []
    for heap.blocks in (USUAL + SURPLUS_BLOCKS, USUAL + 2 * SURPLUS_BLOCKS, USUAL + 2 * SURPLUS_BLOCKS, USUAL):
        runs.append(collections.should_run(MANY))
    assert [True, False, False, True] == runs


def test_a_lasting_growth_becomes_usual(heap, collections):
    heap.blocks += 2 * SURPLUS_BLOCKS
    assert REMEMBERED_CHECKS - 1 == [collections.should_run(MANY) for _ in range(REMEMBERED_CHECKS)].index(True)


def test_garbage_that_keeps_growing_is_collected(heap, collections):
    runs = []
    for _ in range(POSTPONED_CHECKS_MAX + 2):
        heap.blocks += SURPLUS_BLOCKS + 1
        runs.append(collections.should_run(MANY))
    assert [POSTPONED_CHECKS_MAX] == [at for at, has_run in enumerate(runs) if has_run]


def test_a_collection_does_not_wait_while_memory_is_short(heap, collections):
    heap.blocks, heap.is_short = USUAL + 2 * SURPLUS_BLOCKS, True
    assert collections.should_run(MANY)


PROGRAM = """
import gc, threading, weakref
from iotdb_cluster.system import full_collections

class Cycle:
    pass

full_collections.CHECK_INTERVAL_S = 0.01
full_collections.read_memory = lambda: Cycle
Cycle.spare_mb = 1_000
cycle, is_freed, large_collections = Cycle(), threading.Event(), []
cycle.itself, watch = cycle, weakref.ref(cycle, lambda _: is_freed.set())
gc.collect()
full_collections.take_over_full_collections()
held = []
gc.callbacks.append(lambda _, run: run["generation"] == 2 and len(held) > 600_000 and large_collections.append(run))
for _ in range(1_500_000):
    held.append([])
del cycle
held.clear()
print(len(large_collections), is_freed.wait(60))
"""


def test_a_process_collects_its_old_garbage_only_after_it_has_freed_many_objects():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert "0 True\n" == done.stdout
