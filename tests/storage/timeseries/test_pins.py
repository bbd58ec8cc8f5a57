"""A retired file stays until its last reader has ended."""

from iotdb_cluster.storage.timeseries import state
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.pins import Pins
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import times_of, write_rows

OLD, NEW = (DataFile(name, "root.sg", 1, 0, 1, 5, 5, 100, b"", ()) for name in ("old", "new"))
BEFORE = FileSet.of([OLD], StoreSettings())
BOTH = BEFORE.replaced((), [NEW])


def test_a_file_waits_for_every_reader_of_every_state_that_has_it():
    pins = Pins()
    pins.add([BEFORE, BEFORE, BOTH])
    pins.retire([OLD, NEW])
    freed = []
    for pin in (BEFORE, BOTH, BEFORE):
        assert pins.waiting_bytes
        pins.release([pin])
        freed.append(pins.take_free())
    assert ([[], ["root.sg/new"], ["root.sg/old"]], 0) == (freed, pins.waiting_bytes)


def test_a_schema_file_waits_for_the_snapshot_that_reads_it():
    pins = Pins()
    pins.add(["schema-1"])
    pins.retire(["schema-1", "files-2"])
    assert (["files-2"], {"schema-1"}) == (pins.take_free(), pins.waiting_paths)
    pins.release(["schema-1"])
    assert ["schema-1"] == pins.take_free()


def flush_one_row(bench):
    bench.device("root.sg.d", v=DataType.INT64)
    write_rows(bench, "d", [5])
    bench.flush()


def drop_the_row(bench):
    bench.write(DeletePlan(5, "root.sg"))
    bench.flush()


def test_a_reader_pins_the_state_that_it_reads_while_compaction_chooses(bench, monkeypatch):
    """The choice replaces the list of files without the lock, so it may do that at any line of a reader."""
    flush_one_row(bench)
    (path,) = bench.data_paths
    make_view = state.DatabaseView

    def choose_meanwhile(*fields):
        assert bench.store.jobs.begin_compaction() is None
        return make_view(*fields)

    monkeypatch.setattr(state, "DatabaseView", choose_meanwhile)
    (reader,) = bench.store.reads.open_devices(["root.sg.d"])
    drop_the_row(bench)
    assert bench.disk.exists(path)
    reader.close()
    assert not bench.disk.exists(path)


def test_a_reader_of_a_dropped_store_removes_no_file_of_the_next_one(bench):
    flush_one_row(bench)
    paths = bench.data_paths
    reader = bench.store.reads.open_series("root.sg.d.v")
    drop_the_row(bench)
    bench.store.drop()
    bench.reopen()
    flush_one_row(bench)
    assert paths == bench.data_paths
    reader.close()
    assert [5] == times_of(bench, "d.v")
