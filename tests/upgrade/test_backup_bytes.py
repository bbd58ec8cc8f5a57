"""What format 9 adds to backups and published copies. No fixture runs long enough to know a checksum."""

import json
from dataclasses import replace

from iotdb_cluster.apps.backup.archive import BackupGeneration
from iotdb_cluster.apps.backup.places import open_place
from iotdb_cluster.apps.backup.published_copy import RECORDS, PublishedCopy, Record
from iotdb_cluster.apps.backup.published_devices import PublishedDevice
from iotdb_cluster.apps.backup.published_periods import PublishedPeriod
from iotdb_cluster.types.periods import Checksum
from tests.upgrade.opened import files_of


def test_the_checksums_of_a_generation():
    (data,) = [data for path, data in files_of("format9-backup").items() if path.startswith("backup/generations/")]
    saved = BackupGeneration.decode("name", data, "the fixture")
    (part,) = saved.databases["root.hours"]
    checksums = {-1: Checksum(2, 3), 4: Checksum(5, (1 << 64) - 1)}
    data = replace(saved, databases={"root.hours": [replace(part, checksums=checksums)]}).encode()
    assert data.endswith(b', "checksums": {"root.hours": [[[-1, 2, 3], [4, 5, 18446744073709551615]]]}}')
    assert 2 == json.loads(data.partition(b"\n")[0])["version"]
    (decoded,) = BackupGeneration.decode("name", data, "the fixture").databases["root.hours"]
    assert (part.content, checksums) == (decoded.content, decoded.checksums)


def test_the_record_of_a_published_database(tmp_path):
    data = (
        b'{"cluster": "ab", "nodes": [[1, 2]], "inputs": {"cd": [3, 4]}, "days": [3], "stale": [], "columns": "ef", '
        b'"expired": {}, "devices": {"root.a.d": ["01", 3, 4]}, "periods": {"23": [[5, 6, 7, 8], [9, 9, null, null]]}}'
    )
    devices = {"root.a.d": PublishedDevice("01", 3, 4)}
    periods = {"23": [PublishedPeriod(5, 6, 7, 8), PublishedPeriod(9, 9)]}
    record = Record("ab", [(1, 2)], {"cd": (3, 4)}, [3], [], "ef", {}, devices, periods)
    with open_place(str(tmp_path), "a copy", [RECORDS], to_write=True) as place:
        PublishedCopy(place).save("root.a", record)
        assert data == place.read(".published/root.a.json")
        assert {"root.a": record} == PublishedCopy(place).records
