"""An upgrade from 0.7.0 with thousands of files, on disks that are 80 % full. Mounting them needs root."""

import signal
from contextlib import ExitStack

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster import Session
from iotdb_cluster.types.formats import FORMAT_8, NEWEST_FORMAT
from tests.process.clusters import all_written
from tests.process.conftest import wait_for
from tests.process.small_disks import fill_to_80_percent, small_disk
from tests.upgrade.quick_ordering import WITHOUT_PAUSES
from tests.upgrade.releases import PROJECT, Machine, Release, ShortPartitions, kill_all, wait_until_settled
from tests.upgrade.test_real_releases import assert_nothing_is_lost, command, restart, steady_writers, upgrade_of

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_200)]

PLCS, PARTITIONS, ROWS = 30, 70, 200
PARTITION_MS = 86_400_000 // 1_024
BEGIN_MS = 18_000 * 86_400_000
TIMES = np.add.outer(BEGIN_MS + PARTITION_MS * np.arange(PARTITIONS), np.arange(ROWS))
VALUES = np.random.default_rng(1).random((PLCS, PARTITIONS, ROWS))
SETTINGS = {"disk_reserve_mb": 5, "segment_max_mb": 4, "log_keep_mb": 4}


def write_history(machine):
    """Each device has a measurement of its own, as the recipe for OPC UA stores them."""
    with Session(machine.address, dialect="current") as session:
        session.execute("CREATE DATABASE root.plant")
        for partition in range(PARTITIONS):
            for plc in range(PLCS):
                table = pa.table({"time": TIMES[partition], f"v{plc}": VALUES[plc, partition]})
                session.insert_tablet(f"root.plant.plc{plc}", table)
            session.execute("FLUSH")


def assert_has_history(machine):
    with Session(machine.address, dialect="current") as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        for plc in range(PLCS):
            expected = list(zip(TIMES.ravel().tolist(), VALUES[plc].ravel().tolist(), strict=True))
            assert expected == [tuple(row) for row in session.query(f"SELECT v{plc} FROM root.plant.plc{plc}")]


def file_count(machine):
    return len(list(machine.data.glob("data/*/root.plant/*.parquet")))


def test_thousands_of_files_are_migrated_in_the_background_although_a_node_is_killed(tmp_path, monkeypatch):
    # Background work is rationed by the clock. Beside the writers, it would get hardly any CPU time on a slow machine.
    monkeypatch.setenv(WITHOUT_PAUSES, "1")
    old = ShortPartitions(Release.unpacked(FORMAT_8, tmp_path).tree, FORMAT_8, PLCS * ROWS)
    new = ShortPartitions(PROJECT, NEWEST_FORMAT, PLCS * ROWS)
    machines = first, second, _ = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in (1, 2, 3)]
    with ExitStack() as stack:
        for machine in machines:
            stack.enter_context(small_disk(machine.directory, machine.directory.with_suffix(".img"), "ext4"))
        stack.callback(kill_all, machines)
        for machine in machines:
            machine.start(old, machines, **SETTINGS)
        wait_until_settled(machines)
        write_history(first)
        wait_for(lambda: min(map(file_count, machines)) > 2_000, "each replica has thousands of files")
        backup = ("backup", tmp_path / "backup", "--node", first.address)
        assert 0 == old.python("-m", "iotdb_cluster.cli.main", *backup).wait(300)
        for machine in machines:
            fill_to_80_percent(machine.directory)
            machine.stop()
        for machine in machines:
            machine.start(new, machines, **SETTINGS)
        wait_until_settled(machines)

        writers = steady_writers(machines)
        for writer in writers:
            stack.callback(writer.stop)
        wait_for(all_written(writers, 20), "writes go on", 120)
        wait_for(lambda: upgrade_of(first)[0] == NEWEST_FORMAT, "the upgrade is complete", 120)
        with Session(first.address, dialect="current") as session:
            session.execute("ORDER HISTORY")
        wait_for(lambda: file_count(second) < 1_900, "the migration has begun", 300)
        second.stop(signal.SIGKILL)
        assert file_count(second) > 600, "the kill came after the migration"
        restart(second, new, machines, **SETTINGS)
        wait_for(lambda: max(map(file_count, machines)) < 600, "the migration ends", 600)
        for writer in writers:
            writer.stop()

        for machine in machines:
            assert_has_history(machine)
            assert_nothing_is_lost(machine, writers)
        done = command(*backup)
        assert 0 == done.returncode, done.stderr
