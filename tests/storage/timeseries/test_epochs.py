"""The record of changed times stays small, and never calls a changed range unchanged."""

from random import Random

import pytest

from iotdb_cluster.storage.timeseries.epochs import EPOCH_SPANS_MAX, EPOCHS_MAX, after_flush, is_unchanged
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeleteStorageGroupPlan
from iotdb_cluster.types.precision import GREATEST_TIME
from tests.cluster.controllers.move_copies import MOVE, MoveSourceNode, MoveTarget
from tests.storage.timeseries.test_copies import SCHEMA, day, replica


@pytest.mark.parametrize("seed", range(5))
def test_no_change_is_forgotten(seed):
    random = Random(seed)
    epochs, changes = (), []
    for index in range(1, 60):
        spans = [(first, first + random.randrange(20)) for first in random.sample(range(1_000), random.randrange(7))]
        epochs = after_flush(epochs, index, spans)
        changes += [(index, time) for span in spans for time in span]
        assert len(epochs) <= EPOCHS_MAX and all(len(epoch.spans) <= EPOCH_SPANS_MAX for epoch in epochs)
    assert not any(is_unchanged(epochs, index - 1, time, time) for index, time in changes)


@pytest.mark.parametrize("missed", [1, 10, 100, 1_000])
def test_an_absence_beside_a_steady_writer_leaves_the_older_history_proved_despite_an_earlier_deletion(missed):
    epochs = ()
    for index in range(1, 2_001):
        is_deletion = index == 2_000 - missed
        epochs = after_flush(epochs, index, [(1, GREATEST_TIME) if is_deletion else (10 * index, 10 * index + 9)])
    assert is_unchanged(epochs, 2_000 - missed, 0, 10 * (2_000 - missed))


def test_nothing_is_proved_without_a_record():
    assert not is_unchanged((), 5, 0, 0)


def is_first_day_unchanged(store, after):
    return is_unchanged(store.snapshots.take().manifest.epochs["root.sg"], after, 0, 9)


def test_a_database_that_is_created_again_between_two_flushes_has_changed_everywhere():
    bench = replica(days_per_flush=1, days=1)
    before = bench.store.covered.index
    bench.reopen()
    bench.write(day(1))
    bench.flush()
    assert is_first_day_unchanged(bench.store, before)
    bench.write(DeleteStorageGroupPlan("root.sg"), *SCHEMA)
    bench.flush()
    assert not is_first_day_unchanged(bench.store, before)


def test_a_database_that_gets_files_by_a_move_has_changed_everywhere():
    target = MoveTarget()
    store = target.store

    def flush():
        job = store.jobs.begin_flush(store.applied, b"")
        job.run()
        job.finish()

    store.apply(EntryId(1, 1), SCHEMA[0])
    flush()
    target.copy(MoveSourceNode(replica(days_per_flush=1, days=1)), fenced=True)
    store.install_move(EntryId(1, 2), MOVE, store.moves.staging(MOVE).sealed(), spread={"root.sg"})
    flush()
    assert not is_first_day_unchanged(store, 1)
