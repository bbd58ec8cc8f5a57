"""The bytes of a catalog of format 9 with several pages. No fixture has so many files."""

from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, load_stored, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_facts import DeletedRows, FileFacts, bucket_shares
from iotdb_cluster.storage.timeseries.parquet.file_set import CatalogPage, FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    CATALOG_VERSION,
    DatabaseContent,
    DataFile,
    Manifest,
    framed,
)
from iotdb_cluster.storage.timeseries.parquet.partitions import Partition, PartitionState
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.formats import FORMAT_9, MINIMUM_FORMAT
from tests.storage.timeseries.timeseries_disk import MemoryDisk

SHARES = bucket_shares(bytes([3, 119]), bytes([32, 1]))
FACTS = [
    None,
    FileFacts(40, 7, SHARES, False),
    FileFacts(40, 7, SHARES, True, None),
    FileFacts(40, 7, SHARES, True, DeletedRows(2.5, 1.0, 1.5, 1.5, 2)),
    FileFacts(40, 8, bucket_shares(b"\0", b"\1"), True),
]
"""One for each state of a partition."""


def partition(number, state):
    first = 84_375 * number
    file = DataFile(f"{number}.parquet", "root.sg", number, 0, 4, first, first + 3, 900, bytes(16), (5,), FACTS[number])
    return Partition(first, first + 84_374, (file,), state)


STATES = ["CHANGED", "DEFERRED", "JOINED", "AWAITS_SWEEP", "TIDY"]
PARTITIONS = [partition(number, PartitionState[name]) for number, name in enumerate(STATES)]
CATALOG = Catalog(
    Manifest(databases=(DatabaseContent("root.sg"),), next_file=5, format=FORMAT_9),
    {"root.sg": FileSet(StoreSettings(), [CatalogPage(PARTITIONS[:4]), CatalogPage(PARTITIONS[4:])])},
)

FILES = {
    "g/files-0000000005": (
        b'{"partitions":[[0,84374,0,[["0.parquet",0,0,4,0,3,900,"00000000000000000000000000000000",[5],null]]]'
        b',[84375,168749,1,[["1.parquet",1,0,4,84375,84378,900,"00000000000000000000000000000000",[5],[40,7,0,'
        b'0,[]]]]],[168750,253124,2,[["2.parquet",2,0,4,168750,168753,900,"00000000000000000000000000000000",['
        b'5],[40,7,0,1,null]]]],[253125,337499,3,[["3.parquet",3,0,4,253125,253128,900,"0000000000000000000000'
        b'0000000000",[5],[40,7,0,1,[2.5,1.0,1.5,1.5,2,0]]]]]],"shares":[["A3c=","IAE="]]}'
    ),
    "g/manifest": (
        b'{"format": "iotdb-cluster manifest", "version": 3, "crc32": 1458825446, "bytes": 390}\n{"format": 9, '
        b'"root": {"covered": [0, 0], "context": "", "next": [6, 1, 1, 1], "deletions": [], "ended_moves": [],'
        b' "format": 9, "storage_groups": [\n{"path": "root.sg", "files": []}]}\n, "pages": [\n[["files-000000000'
        b'5",480,190286163],{"partitions":[[337500,421874,4,[["4.parquet",4,0,4,337500,337503,900,"00000000000'
        b'000000000000000000000",[5],[40,8,0,1,[]]]]]],"shares":[["AA==","AQ=="]]}]]}\n'
    ),
}


def described(partitions):
    return [(each.span, each.state, each.files, [file.facts for file in each.files]) for each in partitions]


def test_a_catalog_is_written_as_these_bytes_but_names_at_least_the_minimum_format():
    disk = MemoryDisk()
    save_catalog(disk, "g", CATALOG)
    root = FILES["g/manifest"].decode().partition("\n")[2].replace('"format": 9', f'"format": {MINIMUM_FORMAT}')
    assert FILES | {"g/manifest": framed(CATALOG_VERSION, root)} == disk.files


def test_these_bytes_are_read_as_that_catalog():
    catalog = load_stored(MemoryDisk(FILES), "g", StoreSettings())
    assert described(PARTITIONS) == described(catalog.file_sets["root.sg"].partitions())
