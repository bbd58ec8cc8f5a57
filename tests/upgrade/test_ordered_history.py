"""ORDER HISTORY converts what 0.8.0 has loaded, on disks that are 80 % full, and with kills. Mounting needs root."""

import signal
from contextlib import ExitStack
from functools import cache

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster import Session
from iotdb_cluster.types.formats import FORMAT_9, NEWEST_FORMAT
from tests.process.conftest import wait_for
from tests.process.scenes import files_before, has_only_tiles_before
from tests.process.small_disks import OTHER_FILE, fill_to_80_percent, small_disk
from tests.upgrade.releases import (
    PROJECT,
    RELEASE_0_8_0,
    Machine,
    Release,
    ShortPartitions,
    kill_all,
    wait_until_settled,
)
from tests.upgrade.test_real_releases import command, restart, upgrade_of

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_800)]

DAY_MS = 86_400_000
BEGIN_MS = 18_432 * DAY_MS
DAYS = 33
LAST_DAY_MS = BEGIN_MS + (DAYS - 1) * DAY_MS
PARTITION_CELLS = 100_000
KILLS = 3
SETTINGS = {"disk_reserve_mb": 5, "segment_max_mb": 4, "log_keep_mb": 4}

DEVICES = {**{f"pump{number}": ("p", 5, 600) for number in range(12)}, "wide": ("w", 260, 50), "plc": ("t", 40, 4_000)}
"""The prefix and the number of each device's fields, and its rows a day. A row of `plc` has only one value."""


@cache
def history_of(device):
    prefix, fields, rows = DEVICES[device]
    random = np.random.default_rng(list(DEVICES).index(device))
    count = DAYS * rows
    reporting = random.integers(fields, size=count)
    columns = {
        f"{prefix}{field:03}": pa.array(random.random(count), mask=(reporting != field) & (device == "plc"))
        for field in range(fields)
    }
    return pa.table({"time": BEGIN_MS + DAY_MS // rows * np.arange(count), **columns})


def session_of(machine):
    return Session(machine.address, dialect="current", timeout_ms=120_000, repeatable=True)


def write_history(machine):
    with session_of(machine) as session:
        session.execute("CREATE DATABASE root.plant")
        for day in range(DAYS):
            for device, (_, _, rows) in DEVICES.items():
                session.insert_tablet(f"root.plant.{device}", history_of(device).slice(day * rows, rows))
            session.execute("FLUSH")


def assert_has_history(machine, database="root.plant"):
    """A weak read uses the node's own replica."""
    with session_of(machine) as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        for device in DEVICES:
            expected = history_of(device)
            fields = ", ".join(expected.column_names[1:])
            times, *columns = session.query(f"SELECT {fields} FROM {database}.{device}").to_arrow().columns
            assert expected.columns == [times.cast(pa.int64()), *columns], device


def old_files(machine):
    return files_before(machine.data, LAST_DAY_MS)


def is_ordered(machine):
    return has_only_tiles_before(machine.data, LAST_DAY_MS)


def unfinished_tiles(machine):
    return list(machine.data.glob("data/*/root.plant/ordered-*"))


def kill_within_a_span(machine):
    """At least one span is switched first, so each kill hits another one."""
    switched = machine.log().count("span_ordered")
    wait_for(lambda: machine.log().count("span_ordered") > switched, "a span is ordered", 300)
    wait_for(lambda: unfinished_tiles(machine), "tiles are being written", 300)
    machine.stop(signal.SIGKILL)


def damage_a_tile(machine):
    path = max(old_files(machine))
    path.write_bytes(path.read_bytes()[:-20] + bytes(20))
    return path


def succeed(*arguments):
    done = command(*arguments)
    assert 0 == done.returncode, done.stderr


@pytest.mark.parametrize("node_count", [1, 3])
def test_each_point_survives_the_conversion(tmp_path, node_count):
    old = ShortPartitions(Release.unpacked(FORMAT_9, tmp_path, RELEASE_0_8_0).tree, FORMAT_9, PARTITION_CELLS)
    new = ShortPartitions(PROJECT, NEWEST_FORMAT, PARTITION_CELLS)
    machines = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in range(node_count)]
    first, victim = machines[0], machines[-1]
    with ExitStack() as stack:
        for machine in machines:
            stack.enter_context(small_disk(machine.directory, machine.directory.with_suffix(".img"), "ext4"))
        stack.callback(kill_all, machines)
        for machine in machines:
            machine.start(old, machines, **SETTINGS)
        wait_until_settled(machines)
        write_history(first)
        for machine in machines:
            fill_to_80_percent(machine.directory)
            machine.stop()
        for machine in machines:
            machine.start(new, machines, **SETTINGS)
        wait_until_settled(machines)
        wait_for(lambda: upgrade_of(first)[0] == NEWEST_FORMAT, "the upgrade is complete", 120)
        assert_has_history(victim)

        with session_of(first) as session:
            session.execute("ORDER HISTORY")
        for _ in range(KILLS):
            kill_within_a_span(victim)
            restart(victim, new, machines, **SETTINGS)
        wait_for(lambda: all(map(is_ordered, machines)), "all history is ordered", 600)
        ranges = {file.series for file in old_files(victim).values()}
        for device in ("root.plant.wide", "root.plant.plc"):
            assert len([series for series in ranges if series.first_device == device]) > 1, f"{device} has no bands"
        if node_count > 1:
            victim.stop()
            damaged = damage_a_tile(victim)
            restart(victim, new, machines, **SETTINGS)
            # The rebuilt file counts as late points, so it may become a tile only at the next sweep.
            wait_for(lambda: not damaged.exists() and not victim.report().damaged_groups, "the tile is repaired", 300)
            wait_until_settled(machines)
            assert sum(not file.is_tile for file in old_files(victim).values()) <= 1
        for machine in machines:
            assert_has_history(machine)
            assert not unfinished_tiles(machine)

        for machine in machines:
            (machine.directory / OTHER_FILE).unlink()
        succeed("backup", tmp_path / "backup", "--node", first.address)
        succeed("restore", tmp_path / "backup", "--node", first.address, "--database", "root.plant", "--as", "root.b")
        wait_until_settled(machines)
        assert_has_history(first, "root.b")
