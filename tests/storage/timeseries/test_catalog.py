"""Damage in the manifest or the schema file costs no data file, and a running store writes both again."""

from random import Random

import pytest

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.schema.file import SchemaMark
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeleteTimeseriesPlan, InsertPlan
from iotdb_cluster.types.schema import DataType
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY, Bench

MANIFEST = f"{DIRECTORY}/manifest"


@pytest.fixture
def bench():
    """A store after four flushes."""
    bench = Bench(SimDisk(Random(1)), StoreSettings())
    bench.device("root.sg.d", s=DataType.INT32)
    for value in range(4):
        bench.write(InsertPlan(1, "root.sg.d", ("s",), (str(value),)))
        bench.flush()
    return bench


def schema_path(bench):
    (path,) = [path for path in bench.disk.files() if "/schema-" in path]
    return path


def assert_refused_unchanged(bench, words):
    before = bench.disk.files()
    with pytest.raises(Corruption, match=words):
        GroupStore.open(bench.disk, DIRECTORY, bench.settings, lambda work: work(), bench.index)
    assert before == bench.disk.files()


def test_a_start_without_the_manifest_deletes_no_data_file(bench):
    bench.disk.remove(MANIFEST)
    assert_refused_unchanged(bench, "manifest, offset 0: the file is missing")


def test_a_start_with_the_manifest_from_before_a_compaction_deletes_no_data_file(bench):
    old = bench.disk.read(MANIFEST)
    assert bench.compact()
    bench.disk.put(MANIFEST, old)
    assert_refused_unchanged(bench, "it is outdated")


@pytest.mark.parametrize("fault", ["flip", "cut", "remove"])
def test_a_flush_that_meets_a_damaged_schema_file_asks_for_another_flush(bench, fault, monkeypatch):
    path = schema_path(bench)
    if fault == "flip":
        bench.disk.flip(path, 3)
        monkeypatch.setattr(SchemaMark, "wants_rewrite", lambda *_: True)
    elif fault == "cut":
        bench.disk.put(path, bench.disk.read(path, 0, 3))
    else:
        bench.disk.remove(path)
    bench.device("root.sg.e", s=DataType.TEXT)
    bench.flush()
    assert bench.store.jobs.wants_flush(worth_bytes=1 << 20)
    bench.flush()
    assert [path] == bench.store.health.catalog.take_rewritten()
    bench.reopen()
    assert (3, DataType.TEXT) == (
        bench.store.reads.value_at("root.sg.d.s", 1),
        bench.store.schema.find("root.sg.e.s").data_type,
    )


def test_a_schema_file_is_only_rewritten_if_much_of_it_is_outdated(bench, monkeypatch):
    """A rewrite loads a second copy of the schema."""
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.schema.file._REWRITE_BYTES", 0)
    first = schema_path(bench)
    for number in range(200):
        bench.device(f"root.sg.many.d{number}", s=DataType.INT32)
    bench.flush()
    assert first == schema_path(bench)
    bench.write(DeleteTimeseriesPlan("root.sg.many"))
    bench.flush()
    assert first != schema_path(bench)
    bench.reopen()
    assert (3, None) == (bench.store.reads.value_at("root.sg.d.s", 1), bench.store.schema.find("root.sg.many.d0.s"))


def test_the_new_schema_file_lacks_the_series_that_are_created_during_its_flush(bench):
    bench.store.health.note_catalog_damage(Corruption(schema_path(bench), 0, "a bad sector"))
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    bench.device("root.sg.d", later=DataType.INT64)
    job.run()
    job.finish()
    assert bench.opened().schema.find("root.sg.d.later") is None
    bench.flush()
    assert bench.opened().schema.find("root.sg.d.later") is not None


def test_every_flipped_bit_in_the_first_line_of_a_manifest_is_damage(bench):
    """No checksum covers that line, and a greater version would make the node ask for a later release."""
    for bit in range(8 * bench.disk.read(MANIFEST).index(b"\n")):
        bench.disk.flip(MANIFEST, bit // 8, 1 << bit % 8)
        assert_refused_unchanged(bench, "manifest")
        bench.disk.flip(MANIFEST, bit // 8, 1 << bit % 8)
