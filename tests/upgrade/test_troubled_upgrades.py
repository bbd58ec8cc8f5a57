"""Clusters upgrade with an absent node, and with the files that release 0.8.0 has broken."""

import signal
from contextlib import contextmanager, suppress

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.reader import index_in
from iotdb_cluster.types.formats import FORMAT_9, MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.version import VERSION
from tests.damage.faults import flip
from tests.process.clusters import all_written
from tests.process.conftest import wait_for
from tests.upgrade.make_broken_fixtures import DATABASES
from tests.upgrade.make_fixtures import flush
from tests.upgrade.plant import change_plant, create_plant, plant_in_replicas_of, replica_of
from tests.upgrade.releases import RELEASE_0_8_0, Machine, Release, kill_all, wait_until_settled
from tests.upgrade.retyped_plant import BROKEN_TURNS, DEVICES, write_turn
from tests.upgrade.test_real_releases import (
    THIS,
    TINY_LOG,
    WHOLE_LOG,
    command,
    groups_with,
    restart,
    spread_writers,
    status,
    upgrade_of,
)

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture
def machines(tmp_path):
    found = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in (1, 2, 3)]
    yield found
    kill_all(found)


def start_all(machines, release, log_keep_entries):
    for machine in machines:
        machine.start(release, machines, log_keep_entries=log_keep_entries)
    wait_until_settled(machines)


@contextmanager
def upgrading(machines, writers):
    """After the body, the upgrade completes, and each replica has all that the writers were promised."""
    try:
        wait_for(all_written(writers, 10), "the earlier release takes the writes")
        yield
        wait_for(lambda: all(machine.report() for machine in machines), "all nodes respond")
        wait_for(lambda: (NEWEST_FORMAT, True, [VERSION] * 3) == upgrade_of(machines[0]), "the upgrade is complete", 90)
        wait_for(all_written(writers, 10), "writes go on")
    finally:
        for writer in writers:
            writer.stop()
    wait_until_settled(machines)
    for machine in machines:
        for writer in writers:
            found = replica_of(machine, f"{writer.group}.d.v")
            assert writer.acknowledged.items() <= found.items() <= (writer.acknowledged | writer.unknown).items()


def upgrade(machine, machines, writers, log_keep_entries):
    """It does not wait for a cluster without faults."""
    machine.stop()
    machine.start(THIS, machines, log_keep_entries=log_keep_entries)
    wait_for(machine.report, "the node responds")
    wait_for(all_written(writers, 10), "writes go on", 90)


@pytest.mark.parametrize("returns_upgraded", [False, True], ids=["returns as it was", "returns upgraded"])
def test_the_format_waits_for_an_absent_node_which_then_catches_up(machines, tmp_path, returns_upgraded):
    old = Release.unpacked(MINIMUM_FORMAT, tmp_path)
    first, second, absent = machines
    start_all(machines, old, TINY_LOG)
    create_plant(first)
    points = change_plant(first, 1, {})
    flush(old, machines)
    writers = spread_writers(machines)
    with upgrading(machines, writers):
        absent.stop(signal.SIGKILL)
        for turn, machine in enumerate([first, second], 2):
            upgrade(machine, machines, writers, TINY_LOG)
            points = change_plant(machine, turn, points)
        wait_for(all_written(writers, 13 * TINY_LOG), "each log has dropped what the absent node lacks")
        assert f"the upgrade is not complete; upgrade or start 127.0.0.1:{absent.meta_port}" in status(first)

        restart(absent, THIS if returns_upgraded else old, machines, TINY_LOG)
        assert set(first.report().group_members) == groups_with("snapshot_installed", absent)
        assert points == plant_in_replicas_of(absent)
        if not returns_upgraded:
            assert (MINIMUM_FORMAT, False) == upgrade_of(first)[:2]
            upgrade(absent, machines, writers, TINY_LOG)
    points = change_plant(absent, 4, points)
    for machine in machines:
        assert points == plant_in_replicas_of(machine)


def write_turns(machine, turns):
    with Session(machine.address, dialect="current", timeout_ms=60_000) as session:
        for turn in turns:
            write_turn(session, turn)


def files_of(machine):
    return [path for database in DATABASES for path in machine.data.glob(f"data/*/{database}/*.parquet")]


def break_files(machines, old):
    """Each node repairs its newest files from the others. That copy cuts its deletions, so its next merges go wrong."""
    write_turns(machines[0], [0])
    wait_for_files(machines, 1)
    first_files = {path for machine in machines for path in files_of(machine)}
    write_turns(machines[0], [1])
    wait_for_files(machines, 2)
    for machine in machines:
        machine.stop()
        for path in set(files_of(machine)) - first_files:
            flip(path, 0.1)
        restart(machine, old, machines, WHOLE_LOG)
    write_turns(machines[0], range(2, BROKEN_TURNS))
    wait_for(lambda: all(map(has_broken_file, machines)), "each node has merged its files wrongly", 60)


def wait_for_files(machines, count):
    """A flush gives each device a file of its own."""
    wait_for(lambda: {count * len(DEVICES)} == {len(files_of(each)) for each in machines}, "the flushes", 60)


def has_broken_file(machine):
    disk = RealDisk(machine.data, read_only=True)
    for path in files_of(machine):
        # A merge may remove the file meanwhile.
        with suppress(FileNotFoundError, Corruption):
            if index_in(disk, str(path.relative_to(machine.data)), path.stat().st_size).doubled:
                return True
    return False


def assert_has_turns(machine, turns):
    """A weak read uses the node's own replica."""
    with Session(machine.address, dialect="current") as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        for device in DEVICES:
            expected = device.expected(turns)
            rows = list(session.query(f"SELECT {', '.join(expected)} FROM {device.path}"))
            for at, points in enumerate(expected.values(), 1):
                assert points == [(row[0], row[at]) for row in rows if row[at] is not None]


def test_the_files_that_merges_have_broken_on_all_replicas_give_every_point(machines, tmp_path):
    old = Release.unpacked(FORMAT_9, tmp_path, RELEASE_0_8_0)
    start_all(machines, old, WHOLE_LOG)
    break_files(machines, old)
    for machine in machines:
        machine.stop()
    start_all(machines, THIS, WHOLE_LOG)
    for machine in machines:
        assert_has_turns(machine, BROKEN_TURNS)
    write_turns(machines[0], range(BROKEN_TURNS, 2 * BROKEN_TURNS))
    wait_until_settled(machines)
    for machine in machines:
        restart(machine, THIS, machines, WHOLE_LOG)
        assert_has_turns(machine, 2 * BROKEN_TURNS)
    kill_all(machines)
    for machine in machines:
        checked = command("check", machine.data)
        assert 0 == checked.returncode, checked
