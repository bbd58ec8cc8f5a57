"""A retired file stays until its last reader has ended."""

from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.pins import Pins
from iotdb_cluster.storage.timeseries.settings import StoreSettings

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
