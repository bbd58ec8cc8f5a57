"""Three real nodes are upgraded from format 10, and then hold old and new data files with the same bits everywhere."""

import time
from functools import cache

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.storage.timeseries.parquet.format import FORMAT_KEY
from iotdb_cluster.types.formats import FORMAT_10, NEWEST_FORMAT
from tests.process.conftest import wait_for
from tests.process.scenes import has_only_tiles_before
from tests.upgrade.quick_ordering import QUICK_COMPARISONS, WITHOUT_PAUSES
from tests.upgrade.releases import (
    PROJECT,
    Machine,
    Release,
    ShortPartitions,
    kill_all,
    wait_until_changed,
    wait_until_settled,
)
from tests.upgrade.test_ordered_history import succeed
from tests.upgrade.test_real_releases import upgrade_of

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

DAY_MS = 86_400_000
BEGIN_MS = 18_432 * DAY_MS
DAYS = 17
"""The last day only completes the span before it, so that the nodes order that span."""
LAST_DAY_MS = BEGIN_MS + (DAYS - 1) * DAY_MS
ROWS_PER_DAY = 1_440
PARTITION_CELLS = 100_000
DEVICES = ("plc", "changes")


@cache
def history_of(device):
    """Return rows in irregular whole seconds, with odd values among regular ones. `changes` has one value per row."""
    random = np.random.default_rng(DEVICES.index(device))
    count = DAYS * ROWS_PER_DAY
    walk = 50 + random.normal(0, 0.5, count).cumsum()
    columns = {
        "computed": walk,
        "decimal": walk.round(2),
        "register": (100 * walk).round() * 0.1,
        "widened": walk.round(2).astype(np.float32).astype(np.float64),
    }
    for values in columns.values():
        values[random.choice(count, 50)] = np.resize([np.nan, -0.0, np.inf, -np.inf, 1 / 3], 50)
    if device == "changes":
        tags = random.integers(40, size=count)
        columns = {f"t{tag:02}": pa.array(columns["widened"], mask=tags != tag) for tag in range(40)}
    return pa.table({"time": BEGIN_MS + 60_000 * np.arange(count) + 1_000 * random.integers(60, size=count), **columns})


def session_of(machine):
    return Session(machine.address, dialect="current", timeout_ms=120_000, repeatable=True)


def write_days(machine, first, end, database="root.plant"):
    with session_of(machine) as session:
        for device in DEVICES:
            rows = history_of(device).slice(first * ROWS_PER_DAY, (end - first) * ROWS_PER_DAY)
            session.insert_tablet(f"{database}.{device}", rows)
        session.execute("FLUSH")


def bits_of(times, values):
    """Return the timestamps and the bytes of the values in an Arrow column, without its empty cells."""
    return times.cast(pa.int64()).filter(values.is_valid()).to_pylist(), values.drop_null().to_numpy().tobytes()


def assert_replica_has_history(machine):
    """Read the node's own replica. A query might read another one."""
    with SeriesReader((machine.host, machine.meta_port)) as reader:
        for device in DEVICES:
            history = history_of(device)
            for name in history.column_names[1:]:
                points = reader.read(f"root.plant.{device}.{name}")
                assert bits_of(history["time"], history[name]) == (points.times.tolist(), points.values.tobytes())


def assert_has_history(machine, database):
    with session_of(machine) as session:
        for device in DEVICES:
            history = history_of(device)
            names = history.column_names[1:]
            times, *columns = session.query(f"SELECT {', '.join(names)} FROM {database}.{device}").to_arrow().columns
            assert [bits_of(history["time"], history[name]) for name in names] == [
                bits_of(times, column) for column in columns
            ]


def versions_in(directory):
    """Return the version of each data file of `root.plant` below a directory, by its path."""
    versions = {}
    for path in directory.glob("**/root.plant/*.parquet"):
        try:
            versions[path] = int(pq.read_metadata(path).metadata[FORMAT_KEY.encode()].split()[-1])
        except FileNotFoundError:
            continue  # A compaction has just replaced the file.
    return versions


def wait_for_tiles_before(machines, end_ms):
    wait_for(lambda: all(has_only_tiles_before(machine.data, end_ms) for machine in machines), "they have tiles", 180)


def wait_until_found_equal(machines):
    """Wait until each node has compared its replicas with the others since this call, and found no difference."""
    begun_s = time.monotonic()

    def has_compared(machine):
        passed_s = time.monotonic() - begun_s
        report = machine.report()
        assert not report.differences and not report.disputed_groups
        return len(report.comparisons) == len(machines) and all(
            comparison.age_s + 1 < passed_s and (comparison.equal_before or LAST_DAY_MS) >= LAST_DAY_MS
            for comparison in report.comparisons.values()
        )

    wait_for(lambda: all(map(has_compared, machines)), "the replicas are found equal", 180)


def restart(machine, release, machines):
    machine.stop()
    machine.start(release, machines)
    wait_until_settled(machines)


def test_old_and_new_files_mix_after_an_upgrade(tmp_path, monkeypatch, request):
    monkeypatch.setenv(QUICK_COMPARISONS, "1")
    monkeypatch.setenv(WITHOUT_PAUSES, "1")
    old = ShortPartitions(Release.unpacked(FORMAT_10, tmp_path).tree, FORMAT_10, PARTITION_CELLS)
    new = ShortPartitions(PROJECT, NEWEST_FORMAT, PARTITION_CELLS)
    *machines, newcomer = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in range(4)]
    request.addfinalizer(lambda: kill_all([*machines, newcomer]))
    first, second, third = machines
    for machine in machines:
        machine.start(old, machines)
    wait_until_settled(machines)
    with session_of(first) as session:
        session.execute("CREATE DATABASE root.plant")
    write_days(first, 0, 9)
    wait_for_tiles_before(machines, BEGIN_MS + 8 * DAY_MS)

    for machine in machines:
        machine.stop()
    for machine in machines:
        machine.start(new, machines)
    wait_until_settled(machines)
    wait_for(lambda: upgrade_of(first)[0] == NEWEST_FORMAT, "the upgrade is complete", 120)

    # The second span is ordered from files of both formats.
    write_days(third, 9, DAYS)
    wait_for_tiles_before(machines, LAST_DAY_MS)
    wait_until_found_equal(machines)
    for machine in machines:
        assert {4, 5} <= set(versions_in(machine.data).values())
        assert_replica_has_history(machine)

    # A repair writes the points of an old tile in the new form, so the replicas then store them differently.
    third.stop()
    damaged = min(path for path, version in versions_in(third.data).items() if version == 4)
    damaged.write_bytes(damaged.read_bytes()[:-20] + bytes(20))
    restart(third, new, machines)
    wait_for(lambda: not damaged.exists() and not third.report().damaged_groups, "the tile is repaired", 180)
    wait_until_found_equal(machines)
    assert_replica_has_history(third)

    node = ("--node", first.address)
    succeed("backup", tmp_path / "backup", *node)
    assert {4, 5} <= set(versions_in(tmp_path / "backup").values())
    succeed("restore", tmp_path / "backup", *node, "--database", "root.plant", "--as", "root.restored")
    assert_has_history(second, "root.restored")

    succeed("pipe", "own", *node, "--database", "root.plant", "--to", first.address, "--as", "root.piped", "--once")
    assert_has_history(second, "root.piped")

    newcomer.start(new, machines, joins=True)
    wait_until_changed([*machines, newcomer])
    with session_of(newcomer) as session:
        session.execute("ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM=4")
    wait_until_settled([*machines, newcomer])
    assert_has_history(newcomer, "root.plant")
