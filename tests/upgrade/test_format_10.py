"""While a cluster has format 10, the releases 0.9.x work beside this one, and read all that this one saves.

The changes of nodes during a rolling upgrade are also tested with 0.11.0.
"""

import json
import signal
from contextlib import closing

import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.cluster.replication.optional_jobs import OPTIONAL_WORK
from iotdb_cluster.cluster.replication.unfinished_jobs import UnfinishedJob, save_unfinished_jobs
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.types.formats import FORMAT_10, FORMAT_11, NEWEST_FORMAT
from iotdb_cluster.version import VERSION
from tests.apps.backup.conftest import Server
from tests.apps.backup.published import DAY
from tests.process.clusters import GROUPS, all_written
from tests.process.conftest import wait_for
from tests.process.scenes import files_before, has_only_tiles_before
from tests.upgrade.plant import change_plant, create_plant, plant_at, plant_in_replicas_of
from tests.upgrade.releases import (
    PROJECT,
    RELEASE_0_9_0,
    Machine,
    Release,
    ShortPartitions,
    kill_all,
    wait_until_changed,
    wait_until_settled,
)
from tests.upgrade.short_partitions import HELD_FORMAT
from tests.upgrade.test_real_releases import (
    SHORT_LOG,
    THIS,
    assert_nothing_is_lost,
    restart,
    spread_writers,
    upgrade_of,
    writers_of,
)

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

DAYS = 8
ROWS_A_DAY = 1_000
PUMPS = ["deleted", "widened", "shortened", "unchanged"]
PARTITION_CELLS = len(PUMPS) * ROWS_A_DAY


@pytest.fixture
def machines(tmp_path):
    machines = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in range(5)]
    yield machines
    kill_all(machines)


def run_command(release, *words):
    assert 0 == release.python("-m", "iotdb_cluster.cli.main", *words).wait(120)


def start_alone(machine, release):
    machine.stop()
    machine.start(release, [machine])
    wait_until_settled([machine])


def write_days(server):
    """Return the type and the points of each pump."""
    points = {}
    with server.session() as session:
        for day in range(DAYS):
            of_day = {time: time**2 % 1_000_003 for time in range(day * DAY, (day + 1) * DAY, DAY // ROWS_A_DAY)}
            for pump in PUMPS:
                session.insert_tablet(f"root.plant.{pump}", ["v"], ["INT32"], list(of_day), [list(of_day.values())])
            session.execute("FLUSH")
            points |= of_day
    return dict.fromkeys(PUMPS, ("INT32", points))


def pumps_in(server, database):
    types = {row[0].split(".")[2]: row[3] for row in server.sql(f"SHOW TIMESERIES {database}.**")}
    return {pump: (kind, dict(server.sql(f"SELECT v FROM {database}.{pump}"))) for pump, kind in types.items()}


def saved_files(dest):
    with open_archive(str(dest), to_write=False) as archive:
        return {file.digest for file in archive.load(archive.chosen(None)).files}


def test_release_0_9_0_opens_a_directory_and_restores_a_backup_that_has_kept_its_files(machines, tmp_path, monkeypatch):
    monkeypatch.setenv(HELD_FORMAT, str(FORMAT_10))
    old = Release.unpacked(FORMAT_10, tmp_path, RELEASE_0_9_0)
    machine = machines[0]
    server = Server((machine.host, machine.client_port))
    dest = tmp_path / "backup"
    start_alone(machine, old)
    start_alone(machine, ShortPartitions(PROJECT, THIS.format, PARTITION_CELLS, may_order=False))
    pumps = write_days(server)
    server.run("backup", dest)
    first_files = saved_files(dest)
    start_alone(machine, ShortPartitions(PROJECT, THIS.format, PARTITION_CELLS))
    wait_for(lambda: has_only_tiles_before(machine.data, DAYS * DAY), "the history is ordered", 120)

    server.sql(
        "DELETE TIMESERIES root.plant.deleted.v",
        "ALTER TIMESERIES root.plant.widened.v SET DATA TYPE DOUBLE",
        f"DELETE FROM root.plant.shortened.v WHERE time >= {DAY} AND time < {2 * DAY}",
    )
    _, points = pumps.pop("deleted")
    pumps["widened"] = "DOUBLE", points
    pumps["shortened"] = "INT32", {time: value for time, value in points.items() if time // DAY != 1}
    server.run("backup", dest)
    assert first_files == saved_files(dest)
    _, body = max(dest.glob("generations/*")).read_text().split("\n")
    assert {"recent_deletions", "tested"} <= json.loads(body).keys()

    # The node has died during each kind of job.
    machine.stop(signal.SIGKILL)
    (store,) = machine.data.glob("data/*")
    inputs = frozenset(file.directory_path for file in files_before(machine.data, DAY).values())
    with closing(RealDisk(machine.data)) as disk:
        for work in OPTIONAL_WORK:
            save_unfinished_jobs(disk, f"unfinished-{work}", [UnfinishedJob(int(store.name), inputs, 2)])

    run_command(old, "check", machine.data)
    start_alone(machine, old)
    assert pumps == pumps_in(server, "root.plant")
    run_command(old, "backup", dest, "--verify")
    run_command(old, "restore", dest, "--as", "root.by_old", "--node", machine.address)
    assert pumps == pumps_in(server, "root.by_old")

    # Each release also goes on from a generation of the other one.
    run_command(old, "backup", dest, "--keep", 1, "--node", machine.address)
    server.sql("DELETE TIMESERIES root.plant.widened.v")
    del pumps["widened"]
    server.run("backup", dest)
    server.run("restore", dest, "--database", "root.plant", "--as", "root.by_new")
    assert pumps == pumps_in(server, "root.by_new")


@pytest.mark.parametrize(
    ("number", "commit"),
    [(FORMAT_10, RELEASE_0_9_0), (FORMAT_10, None), (FORMAT_11, None)],
    ids=["0.9.0", "0.9.1", "0.11.0"],
)
def test_nodes_are_added_removed_and_replaced_during_a_rolling_upgrade_while_clients_write(
    machines, tmp_path, number, commit
):
    old = Release.unpacked(number, tmp_path, commit)
    first, second, third, newcomer, successor = machines
    members = [first, second, third]
    for machine in members:
        machine.start(old, members, log_keep_entries=SHORT_LOG)
    wait_until_settled(members)
    create_plant(first)
    points = change_plant(first, 1, {})
    writers = spread_writers(members) + writers_of(members, GROUPS[:1], pause_s=0.02)

    def change_and_compare(turn):
        wait_for(all_written(writers, 20), "writes go on", 120)
        after = change_plant(members[turn % len(members)], turn, points)
        for machine in members:
            assert after == plant_at(machine.address)
        return after

    try:
        restart(first, THIS, members)
        points = change_and_compare(2)

        # With four nodes, queries also read groups on nodes of the other release.
        newcomer.start(THIS, members, joins=True)
        members.append(newcomer)
        wait_until_changed(members)
        points = change_and_compare(3)

        removal = ("-m", "iotdb_cluster", "-r", third.host, third.meta_port, "-c", first.directory)
        assert 0 == THIS.python(*removal).wait()
        members.remove(third)
        wait_until_changed(members)
        points = change_and_compare(4)
        old_status = ("-m", "iotdb_cluster.cli.main", "status", "--meta", f"{first.host}:{first.meta_port}")
        wait_for(lambda: old.python(*old_status).wait(120) == 0, "the old status passes", 120)

        lost = newcomer.report().node.identifier
        newcomer.stop(signal.SIGKILL)
        members.remove(newcomer)
        successor.start(THIS, members, joins=True, replaces=lost)
        members.append(successor)
        wait_until_changed(members)
        points = change_and_compare(5)
        assert (number, False) == upgrade_of(first)[:2]

        restart(second, THIS, members)
        wait_for(lambda: upgrade_of(first)[1], "the upgrade is complete", 120)
        points = change_and_compare(6)
    finally:
        for writer in writers:
            writer.stop()
    wait_until_settled(members)
    assert (NEWEST_FORMAT, True, [VERSION] * 3) == upgrade_of(first)
    for machine in members:
        assert points == plant_in_replicas_of(machine)
        assert_nothing_is_lost(machine, writers)
