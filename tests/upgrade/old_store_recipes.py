"""Writes the archive of `old_stores.py`. Only release 0.12.0 runs this script: all imports come from its tree."""

import io
import json
import sys
import tarfile
from dataclasses import replace
from random import Random

import numpy as np
import pytest

from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.server.query import test_doubtful_minima
from tests.storage.timeseries import aged, ordered, test_decimals, test_history, test_joined_partitions, test_sparse
from tests.storage.timeseries import test_compact_encodings as encodings
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet
from tests.upgrade.test_data_file_bytes import DENSE


def stores():
    """Yield the name and the disk of each store. Its name ends with its format."""
    for partitions in (8, 48):
        yield f"aged-{partitions}-format8", aged.aged(partitions, 8).disk
    yield "pumps-format9", ordered.pumps(format=9).disk
    yield "joined-format9", test_joined_partitions.plant().disk
    yield "loaded-format3", test_history.loaded(3).disk
    yield "equal-rows-format3", equal_rows().disk
    yield "empty-cells-format3", empty_cells().disk
    yield "decimals-format4", decimals().disk
    yield "widened-format10", widened().disk
    yield "hidden-minima-format11", test_doubtful_minima.store_of_old_release(pytest.MonkeyPatch()).disk


def new_bench(**settings):
    return Bench(MemoryDisk(), StoreSettings(**settings))


def equal_rows():
    """Two files with the same rows."""
    bench = Bench(MemoryDisk(), replace(test_history.SMALL, compacted_max_cells=1, format=3))
    bench.device("root.sg.d", s=DataType.INT32, t=DataType.INT32)
    for _ in range(2):
        bench.write(test_history.rows("d", range(5)))
        bench.flush()
    return bench


def empty_cells():
    """Two files in which each row has one of 50 measurements."""
    bench = new_bench(format=3)
    names = test_sparse.wide_device(bench, 50)
    for first in (0, 100):
        test_sparse.write_sparse(bench, names, range(first, first + 100))
        bench.flush()
    return bench


def decimals():
    """One file with a random walk of two decimals."""
    return test_decimals.written(new_bench(format=4, hours_per_day=86_400), test_decimals.walk())


def widened():
    """One file with every second point of a series of 32-bit floats that were sent as doubles."""
    values, times = encodings.SOURCES["widened"](encodings.COUNTS, 2), encodings.WHOLE_SECONDS
    bench = new_bench(format=10)
    bench.device("root.sg.d", v=DataType.DOUBLE)
    bench.write(tablet("root.sg.d", {"v": (DataType.DOUBLE, values[::2])}, times[::2].tolist()))
    bench.flush()
    return bench


def data_files():
    """Yield the name and the disk of each single data file. The file `manifest` has its entry."""
    rows_of, sources, counts, walk = encodings.rows_of, encodings.SOURCES, encodings.COUNTS, encodings.WALK
    regular, whole_seconds = encodings.REGULAR, encodings.WHOLE_SECONDS
    of_format_10 = {
        "widened": rows_of(whole_seconds, v=sources["widened"](counts, 2)),
        "register": rows_of(regular, v=sources["register"](counts, 1)),
        "whole-seconds": rows_of(whole_seconds, n=counts),
        "all-digits": rows_of(regular, v=walk),
        "each-value-twice": rows_of(regular, v=walk[: len(walk) // 2].repeat(2)),
        "decimal": rows_of(regular, v=sources["decimal"](counts, 2)),
        "sparse": encodings.sparse_rows(whole_seconds, sources["widened"](counts, 2)),
        "sparse-integers": encodings.sparse_rows(whole_seconds, counts),
        "three-sources": DENSE,
    }
    files = [(name, rows, 10) for name, rows in of_format_10.items()]
    files.append(("nan", rows_of(range(600), v=np.append(np.ones(599), np.nan)), 11))
    for name, rows, number in files:
        disk = MemoryDisk()
        file, _ = encodings.write(disk, rows, file_format=number)
        disk.write_durably("manifest", Manifest(databases=(DatabaseContent("root.sg", files=(file,)),)).encode())
        yield f"file-{name}-format{number}", disk


def played_plant(last_format):
    """A random history that begins in format 3, and rises to `last_format`. All of it is flushed."""
    plant = test_history.Plant(Random(last_format))
    plant.upgrade = lambda: None
    for number in range(3, last_format + 1):
        plant.format = number
        plant.store.files.use_format(number)
        plant.play(40 // (last_format - 2))
    plant.go_ahead()
    plant.flush()
    return plant


def main(path):
    with tarfile.open(path, "w:xz") as archive:

        def add(name, data):
            info = tarfile.TarInfo(name)
            info.size = len(data)
            archive.addfile(info, io.BytesIO(data))

        disks = dict([*stores(), *data_files()])
        for number in (3, 4, 8, 10):
            plant, name = played_plant(number), f"plant-format{number}"
            disks[name] = plant.disk
            notes = {"now": plant.now, "log": [encode_plan(plan).hex() for plan in plant.log]}
            add(f"{name}.json", json.dumps(notes).encode())
        for name, disk in disks.items():
            for file, data in sorted(disk.files.items()):
                add(f"{name}/{file}", data)


if __name__ == "__main__":
    main(sys.argv[1])
