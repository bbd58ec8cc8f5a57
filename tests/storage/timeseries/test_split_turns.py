"""An import always leaves something to merge. The split that a move waits for must still end."""

from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import write_rows
from tests.storage.timeseries.ordered import END, pumps


def test_merges_and_splits_take_turns():
    bench = pumps(compact_at_tiers=2)
    mixed_count = len(bench.data_paths)
    bench.device("root.sg.imported", v=DataType.INT64)
    bench.store.files.use_splits({"root.sg": tuple(int(each == bucket_of("root.sg.pump0")) for each in range(BUCKETS))})
    for _ in range(2 * mixed_count):
        for _ in range(2):
            write_rows(bench, "imported", [2 * END])
            bench.flush()
        assert bench.compact()
    assert not bench.store.files.needs_split


def test_a_postponed_file_waits_for_its_merge_but_not_for_its_split():
    bench = pumps(compact_at_tiers=2)
    for _ in range(2):
        write_rows(bench, "pump0", [2 * END])
        bench.flush()
    postponed = frozenset(file.directory_path for file in bench.store.files.data_files())
    assert bench.store.jobs.begin_compaction(postponed=postponed) is None

    bench.store.files.use_splits({"root.sg": tuple(int(each == bucket_of("root.sg.pump0")) for each in range(BUCKETS))})

    assert bench.store.jobs.begin_compaction(postponed=postponed) is not None
