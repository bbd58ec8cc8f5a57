"""Small stores and data files in the formats that no release writes any more.

`python -m tests.upgrade.old_stores` lets release 0.12.0, the last that could write all of them, run
`old_store_recipes.py` again. Each function of that script describes the stores that it makes.
"""

import json
import tarfile
import tempfile
from functools import cache
from pathlib import Path

from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk

ARCHIVE = Path(__file__).with_name("fixtures") / "old-stores.tar.xz"
RELEASE_0_12_0 = "7ee0386d"


@cache
def _archived():
    with tarfile.open(ARCHIVE) as archive:
        return {member.name: archive.extractfile(member).read() for member in archive}


def old_files(name):
    """Return the bytes of each file of a store, by its path."""
    files = {path.removeprefix(f"{name}/"): data for path, data in _archived().items() if path.startswith(f"{name}/")}
    assert files, f"{ARCHIVE.name} has no store {name}"
    return files


def old_notes(name):
    """Return what the recipe of a store has noted about it."""
    return json.loads(_archived()[f"{name}.json"])


def old_store(name, settings, disk_class=MemoryDisk):
    """Open a copy of a store, as a node does after its upgrade."""
    bench = Bench(disk_class(old_files(name)), settings)
    bench.index = bench.store.covered.index
    return bench


def old_data_file(name):
    """Return a disk with one data file in the directory `data`, and the file's catalog entry and index."""
    disk = MemoryDisk(old_files(name))
    (file,) = Manifest.decode(disk.read("manifest")).files
    return disk, file, load_index(disk, "data", file)


def main():
    from tests.upgrade.releases import Release

    with tempfile.TemporaryDirectory() as directory:
        release = Release.unpacked(12, Path(directory), RELEASE_0_12_0)
        assert 0 == release.python(Path(__file__).resolve().with_name("old_store_recipes.py"), ARCHIVE.resolve()).wait()


if __name__ == "__main__":
    main()
