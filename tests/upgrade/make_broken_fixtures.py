"""Lets release 0.8.0 break its files: `python -m tests.upgrade.make_broken_fixtures`.

It writes the directory of a node after its first merges, a backup of that node, and the directory after the node has
begun to merge the broken files again.
"""

import shutil
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from tests.process.conftest import wait_for
from tests.upgrade.make_fixtures import FIXTURES, NETWORK, PORTS, paused, save
from tests.upgrade.releases import RELEASE_0_8_0, Machine, Release, kill_all, wait_until_settled
from tests.upgrade.retyped_plant import BROKEN_TURNS, DEVICES, START, write_turn

DATABASES = {device.path.rpartition(".")[0] for device in DEVICES}

REPAIR = """
import sys
from pathlib import Path
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.storage.timeseries.replicas import Source, copy
from tests.upgrade.stores import directory_of, opened

disk, twin = RealDisk(Path(sys.argv[1])), RealDisk(Path(sys.argv[2]))
store = opened(disk)
for file in store.data_files():
    if file.min_time > int(sys.argv[3]):
        store.note_damage(file.directory_path, "a bad sector")
assert copy(Source(opened(twin), twin), store, disk, directory=f"{directory_of(disk)}/staged")
"""
"""The release repairs the newer files from a twin of the directory. Like each copy, that cuts the deletions."""


def started(release, machine):
    machine.start(release, [machine])
    wait_until_settled([machine])
    return Session(machine.address, dialect="current", timeout_ms=10_000)


def break_files(release, machine):
    with started(release, machine) as session:
        write_turn(session, 0)
        write_turn(session, 1)
    machine.stop()
    twin = shutil.copytree(machine.data, machine.directory / "twin")
    assert 0 == release.python("-c", REPAIR, machine.data, twin, START).wait()
    with started(release, machine) as session:
        for turn in range(2, BROKEN_TURNS):
            write_turn(session, turn)
    wait_for(lambda: len(list(machine.data.glob("data/*/root.*/*.parquet"))) == len(DATABASES), "all are merged")


def merge_again(machine):
    """Write the later turns again until that causes a merge, at which the release stops. No point changes."""
    with suppress(RequestError), Session(machine.address, dialect="current", timeout_ms=10_000) as session:
        for _ in range(10):
            for turn in range(2, BROKEN_TURNS):
                write_turn(session, turn)
            time.sleep(3)
    assert 0 != machine.process.wait(60)
    assert "shares_of_file" in machine.log()


def main():
    with tempfile.TemporaryDirectory() as scratch:
        release = Release.unpacked(9, Path(scratch), RELEASE_0_8_0)
        machine = Machine(Path(scratch, "n1"), f"{NETWORK}.1", PORTS)
        backup = Path(scratch, "backup")
        try:
            break_files(release, machine)
            with paused([machine]):
                save(FIXTURES / "broken-merged-once.tar.xz", {"n1": machine.data}, {})
            assert (
                0 == release.python("-m", "iotdb_cluster.cli.main", "backup", backup, "--node", machine.address).wait()
            )
            save(FIXTURES / "broken-backup.tar.xz", {"backup": backup}, {})
            merge_again(machine)
            save(FIXTURES / "broken-merged-twice.tar.xz", {"n1": machine.data}, {})
        finally:
            kill_all([machine])


if __name__ == "__main__":
    main()
