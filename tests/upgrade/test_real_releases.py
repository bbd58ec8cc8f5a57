"""Upgrades of real processes, from the earlier releases themselves. Only the previous one upgrades node by node."""

import json
import re
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import psycopg
import pytest

from iotdb_cluster import Session
from iotdb_cluster.types.formats import FORMAT_8, MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.version import VERSION
from tests.apps.backup.conftest import Server
from tests.apps.pipe.rig import SOURCE, TARGET, Site, pipe_line
from tests.damage.faults import cut, flip
from tests.nodes.rig import one_node
from tests.ports import unused_ports
from tests.process.clusters import GROUPS, Writer, all_written
from tests.process.conftest import wait_for
from tests.project.followers import Followers
from tests.upgrade.content import content_at
from tests.upgrade.make_fixtures import flush, write
from tests.upgrade.plant import SPREAD, WHOLE, change_plant, create_plant, plant_at, plant_in_replicas_of, replica_of
from tests.upgrade.releases import (
    PROJECT,
    Machine,
    Release,
    kill_all,
    wait_until_changed,
    wait_until_settled,
)
from tests.upgrade.sparse_writes import points_of, send_records, sparse_rows

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)
SHORT_LOG = 200
"""With so few entries, a node that was off catches up by a snapshot."""
WHOLE_LOG = 1_000_000
TINY_LOG = 20
"""A leader keeps ten times as many entries for a node that is off."""


def command(*arguments):
    words = [sys.executable, "-m", "iotdb_cluster.cli.main", *map(str, arguments)]
    return subprocess.run(words, capture_output=True, text=True, check=False, timeout=120)


def status(machine, *flags):
    return command("status", "--meta", f"{machine.host}:{machine.meta_port}", *flags).stdout


def upgrade_of(machine):
    """Return the cluster's format, whether its upgrade is complete, and the nodes' releases with the oldest first."""
    found = json.loads(status(machine, "--json"))
    releases = sorted((node["release"] for node in found["nodes"]), key=release_numbers)
    return found["format"], found["upgrade_complete"], releases


def release_numbers(release):
    """Return the numbers in the name of a release. Compared as text, 0.11.0 would come before 0.9.1."""
    return [int(number) for number in re.findall(r"\d+", release or "")]


def restart(machine, release, machines, log_keep_entries=SHORT_LOG, **settings):
    machine.stop()
    machine.start(release, machines, log_keep_entries=log_keep_entries, **settings)
    meta = f"{machine.host}:{machine.meta_port}"
    wait_for(lambda: command("status", "--check", "--meta", meta).returncode == 0, "it has caught up", 120)


@pytest.fixture
def machines(tmp_path):
    found = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in (1, 2, 3)]
    yield found
    kill_all(found)


def writers_of(machines, paths, **options):
    cluster = SimpleNamespace(nodes=[SimpleNamespace(ip=each.host, client_port=each.client_port) for each in machines])
    return [Writer(cluster, path, **options) for path in paths]


def steady_writers(machines):
    return writers_of(machines, GROUPS[:3])


def spread_writers(machines):
    """One writer for each data group, all in one spread database."""
    with Session(machines[0].address, dialect="current") as session:
        session.execute(f"CREATE DATABASE root.s0_spread WITH DATA_REGION_GROUP_NUM={len(machines)}")
        report = session.report()
    paths = {report.header_of(f"{path}.d"): path for path in (f"root.s0_spread.m{number}" for number in range(50))}
    assert len(machines) == len(paths)
    return writers_of(machines, paths.values(), pause_s=0.02)


def assert_nothing_is_lost(machine, writers, **options):
    with Session(machine.address, **options) as session:
        for writer in writers:
            found = dict(session.query(f"SELECT v FROM {writer.group}.d"))
            assert writer.acknowledged.items() <= found.items() <= (writer.acknowledged | writer.unknown).items()


@pytest.fixture
def old(tmp_path):
    """The previous release."""
    return Release.unpacked(MINIMUM_FORMAT, tmp_path)


def test_a_rolling_upgrade_while_clients_write(machines, tmp_path, old):
    number, version = old.format, old.version
    first, second, third = machines
    for machine in machines:
        machine.start(old, machines, log_keep_entries=SHORT_LOG)
    wait_until_settled(machines)
    write(old, machines[0], 1, "files")
    flush(old, machines)
    writers = steady_writers(machines)
    try:
        wait_for(all_written(writers, 100), "the earlier release takes the writes", 120)
        # The first node also goes back once, which is possible until the upgrade is complete.
        steps = [(first, THIS), (first, old), (first, THIS), (second, THIS)]
        for turn, (machine, release) in enumerate(steps, 2):
            restart(machine, release, machines)
            wait_for(all_written(writers, 100), "writes go on", 120)
            if turn in (2, 5):
                write(old, machine, 2 if turn == 2 else 3, "mixed")
        assert (number, False, [version, VERSION, VERSION]) == upgrade_of(first)
        advice = f"the upgrade is not complete; upgrade or start 127.0.0.1:{third.meta_port}"
        assert advice in status(first)
        asked = ("-m", "iotdb_cluster.cli.main", "status", "--meta", f"{first.host}:{first.meta_port}")
        wait_for(lambda: old.python(*asked, stdout=subprocess.DEVNULL).wait(120) == 0, "the old status passes", 120)
        before = without_writers(content_at(third, number))
        assert before == without_writers(content_at(first, number))
        restart(third, THIS, machines)
        wait_for(lambda: (NEWEST_FORMAT, True, [VERSION] * 3) == upgrade_of(first), "the upgrade is complete", 120)
        wait_for(all_written(writers, 100), "writes go on", 120)
    finally:
        for writer in writers:
            writer.stop()
    for machine in machines:
        assert before == without_writers(content_at(machine, number))
        assert_nothing_is_lost(machine, writers)

    third.stop()
    third.start(old, machines)
    assert 2 == third.process.wait(120)
    assert f"has format {NEWEST_FORMAT}" in third.log()
    newcomer = Machine(tmp_path / "n4", "127.0.0.1")
    machines.append(newcomer)
    newcomer.start(old, [first, second], joins=True)
    assert 2 == newcomer.process.wait(120)
    assert f"install release {VERSION} or later" in newcomer.log()


def test_a_pipe_a_continuous_query_and_standard_sql_go_on_through_a_rolling_upgrade(machines, tmp_path, old):
    """The centre and the sender keep the earlier release. The first node also goes back to it once."""
    headquarters = Machine(tmp_path / "centre", "127.0.0.1")
    with ExitStack() as stack:
        stack.callback(kill_all, [headquarters])
        headquarters.start(old, [headquarters])
        for machine in machines:
            machine.start(old, machines)
        wait_until_settled(machines)
        wait_until_settled([headquarters])
        addresses = [(machine.host, machine.client_port) for machine in machines]
        edge = stack.enter_context(Site(addresses, SOURCE, repeatable=True))
        sums = stack.enter_context(Site(addresses, "root.sums"))
        centre = stack.enter_context(Site([(headquarters.host, headquarters.client_port)], TARGET))
        edge.execute(f"CREATE DATABASE {SOURCE} WITH DATA_REGION_GROUP_NUM=3")
        edge.execute(f"CREATE CQ sums BEGIN SELECT sum(**) INTO root.sums.::(::) FROM {SOURCE}.press GROUP BY(1h) END")
        edge.count_by_hour()
        words = pipe_line(edge.nodes, centre.nodes, "--every 500ms --deletes").split()[1:]
        sender = stack.enter_context(old.python("-m", "iotdb_cluster.cli.main", *words))
        stack.callback(sender.kill)
        series = [f"press.d{device}.v" for device in range(40)]
        pg_port = next(unused_ports())

        sparse_points = {}

        def change_sparse_points(turn):
            for at, machine in enumerate(machines):
                rows = sparse_rows(1_000 * turn + 100 * at)
                assert send_records(machine, SOURCE, rows)
                sparse_points.update(points_of(rows))
            # The centre got these points in the turn before.
            deleted = range(1_000 * (turn - 1), 1_000 * (turn - 1) + 100)
            edge.delete("mixer.**", deleted[0], deleted[-1])
            for name, time in list(sparse_points):
                if time in deleted:
                    del sparse_points[name, time]

        def write_and_compare(turn):
            edge.insert_rows([(f"{SOURCE}.{name.removesuffix('.v')}", turn, ["v"], [1.5]) for name in series])
            points = {(name, time): 1.5 for name in series for time in range(1, turn + 1)}
            change_sparse_points(turn)
            assert points | sparse_points == edge.content()
            wait_for(lambda: points | sparse_points == centre.content(), "the pipe has sent them")
            edge.wait_for_counts(points | sparse_points)
            wait_for(lambda: {(name, 0): 1.5 * turn for name in series} == sums.content(), "the sums have them")
            ((count,),) = edge.query(f"SELECT count(v) FROM {SOURCE}.press.* GROUP BY LEVEL = 1")
            assert len(points) == count

        write_and_compare(1)
        first, second, third = machines
        steps = [(first, THIS), (first, old), (first, THIS), (second, THIS), (third, THIS)]
        for turn, (machine, release) in enumerate(steps, 2):
            restart(machine, release, machines, pg_port=pg_port if machine is first else 0)
            write_and_compare(turn)
            with psycopg.connect(host="127.0.0.1", port=pg_port, user="root", password="root", dbname="plant") as port:
                assert (turn * len(series),) == port.execute("SELECT count(*) FROM press WHERE v > 1").fetchone()
        wait_for(lambda: upgrade_of(first)[0] == NEWEST_FORMAT, "the upgrade is complete", 120)
        write_and_compare(len(steps) + 2)
        assert [] == edge.rows("SHOW PIPE LOSSES") + edge.rows("SHOW CQ LOSSES")


@pytest.mark.timeout(600)
def test_nodes_come_and_go_in_a_half_upgraded_cluster(machines, tmp_path, old):
    """Both releases offer and pull moves, hand groups over, drop databases and refuse requests for moved slots."""
    number, version = old.format, old.version
    members = first, second, third = list(machines)
    for machine, release in ((first, THIS), (second, old), (third, old)):
        machine.start(release, members)
    wait_until_settled(members)
    for turn, machine, kept in ((1, first, "mixed"), (2, second, "files")):
        write(old, machine, turn, kept)
        flush(old, members)
    before = without_writers(content_at(second, number))
    writers = spread_writers(members) + steady_writers(members)
    newcomer = Machine(tmp_path / "n4", "127.0.0.1")
    machines.append(newcomer)
    try:
        newcomer.start(THIS, members, joins=True)
        wait_until_changed(machines)
        removal = ("-m", "iotdb_cluster", "-r", third.host, third.meta_port, "-c", first.directory)
        assert 0 == THIS.python(*removal).wait()
        members = [first, second, newcomer]
        wait_until_changed(members)
        wait_for(all_written(writers, 100), "writes go on", 120)
    finally:
        for writer in writers:
            writer.stop()
    assert (number, False, [version, VERSION, VERSION]) == upgrade_of(first)

    # Nothing of the new format has been stored, so the earlier release still opens these directories.
    for machine in (first, newcomer):
        restart(machine, old, members)
    for machine in members:
        assert before == without_writers(content_at(machine, number))
        assert_nothing_is_lost(machine, writers)


def groups_with(event, machine):
    """The data groups for which a node has logged this event."""
    return {json.loads(line)["group"] for line in machine.log().splitlines() if f'"event": "{event}"' in line}


def damage_two_groups(machine, report):
    """The start finds the damage in one group, and the running replica finds it in the other. Returns both."""
    of_whole = report.storage_groups[WHOLE]
    of_spread = min(set(report.buckets[SPREAD]) - {of_whole})
    for group, database, damage, place in ((of_whole, WHOLE, flip, 0.02), (of_spread, SPREAD, cut, 0.5)):
        files = list(machine.data.glob(f"data/{group}/{database}/*.parquet"))
        assert [] != files
        for file in files:
            damage(file, place)
    return {of_whole, of_spread}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("receiver", ["earlier", "present"])
def test_a_node_gets_snapshots_and_repairs_from_the_other_release(machines, old, receiver):
    """The third node is the only one of its release, so each of its sources has the other one."""
    own, other = (old, THIS) if receiver == "earlier" else (THIS, old)
    first, second, third = machines
    for machine in machines:
        machine.start(own if machine is third else other, machines, log_keep_entries=TINY_LOG)
    wait_until_settled(machines)
    create_plant(first)
    points = change_plant(third, 1, {})
    flush(old, machines)
    writers = spread_writers(machines) + writers_of(machines, GROUPS[:1], pause_s=0.02)
    try:
        wait_for(all_written(writers, 20), "both releases take the writes", 120)
        report = first.report()
        third.stop()
        points = change_plant(first, 2, points)
        wait_for(all_written(writers, 13 * TINY_LOG), "each log has dropped what the third node lacks")
        third.start(own, machines, log_keep_entries=TINY_LOG)
        wait_for(lambda: set(report.group_members) == groups_with("snapshot_installed", third), "it has snapshots")
        wait_for(all_written(writers, 20), "writes go on", 120)
        assert points == plant_in_replicas_of(third)

        # With a short log, another snapshot could replace the damaged files before their repair.
        for machine in (first, second):
            restart(machine, other, machines, WHOLE_LOG)
        third.stop()
        damaged = damage_two_groups(third, report)
        points = change_plant(second, 3, points)
        third.start(own, machines, log_keep_entries=WHOLE_LOG)
        wait_for(lambda: damaged == groups_with("data_group_repaired", third), "both groups are repaired")
        wait_for(all_written(writers, 20), "writes go on", 120)
    finally:
        for writer in writers:
            writer.stop()
    wait_until_settled(machines)
    assert (old.format, False) == upgrade_of(first)[:2]
    for machine in machines:
        assert points == plant_in_replicas_of(machine)
        for writer in writers:
            found = replica_of(machine, f"{writer.group}.d.v")
            assert writer.acknowledged.items() <= found.items() <= (writer.acknowledged | writer.unknown).items()


def test_backups_go_on_in_a_destination_of_release_0_7_0_which_then_changes_nothing_there(machines, tmp_path):
    old, (upgraded, empty, _) = Release.unpacked(FORMAT_8, tmp_path), machines
    dest = tmp_path / "backup"

    def old_command(*words):
        arguments = ("-m", "iotdb_cluster.cli.main", *words)
        process = old.python(*arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        said = process.communicate(timeout=120)[0]
        return process.returncode, said

    def files():
        return {path: path.read_bytes() for path in dest.glob("*/**/*") if path.is_file()}

    def restored(generation, name):
        with one_node(tmp_path / name) as node:
            server = Server(node.client_address)
            server.run("restore", dest, "--at", generation)
            return plant_at(server.address)

    for machine in (upgraded, empty):
        machine.start(old, [machine])
    for machine in (upgraded, empty):
        wait_until_settled([machine])
    create_plant(upgraded)
    points = {1: change_plant(upgraded, 1, {})}
    assert 0 == old_command("backup", dest, "--node", upgraded.address)[0]
    points[2] = change_plant(upgraded, 2, points[1])
    assert 0 == old_command("backup", dest, "--node", upgraded.address)[0]
    upgraded.stop()
    old_directory = shutil.copytree(upgraded.data, tmp_path / "old directory")
    upgraded.start(THIS, [upgraded])
    wait_until_settled([upgraded])
    wait_for(lambda: upgraded.report().cluster_format == NEWEST_FORMAT, "the upgrade is complete", 120)
    points[3] = change_plant(upgraded, 3, points[2])
    Server((upgraded.host, upgraded.client_port)).run("backup", dest)

    before = files()
    refusal = (
        f"a meta snapshot of format {NEWEST_FORMAT}, which release 0.7.0 cannot read. "
        f"Nothing is damaged: install release {VERSION} or later\n"
    )
    # The last two have the cluster of this backup, so only its format keeps them from pruning.
    for words in (
        ("restore", dest, "--node", empty.address),
        ("backup", dest, "--verify"),
        ("backup", dest, "--keep", 1, "--node", upgraded.address),
        ("backup", dest, "--keep", 1, "--from-dir", old_directory),
    ):
        exit_status, said = old_command(*words)
        assert (1, refusal) == (exit_status, said.rpartition(" has ")[2]), said
        assert {} != before == files()
    assert {} == plant_at(empty.address)

    exit_status, said = old_command("restore", dest, "--at", 2, "--node", empty.address)
    assert (0, points[2]) == (exit_status, plant_at(empty.address)), said
    assert points == {generation: restored(generation, f"restored{generation}") for generation in points}
    said = Server((upgraded.host, upgraded.client_port)).run("backup", dest, "--keep", 2)
    assert "removed generation 1\nremoved generation 2\n" in said
    assert points[3] == restored(3, "restored after pruning")


def test_the_release_of_format_3_refuses_later_backups_and_changes_nothing(machines, tmp_path):
    old, (newer, older, _) = Release.unpacked(3, tmp_path), machines
    for machine, release in ((newer, THIS), (older, old)):
        machine.start(release, [machine])
        wait_until_settled([machine])
    wait_for(lambda: upgrade_of(newer)[1], "the cluster has the newest format", 120)

    def files():
        return {path: path.read_bytes() for path in tmp_path.glob("backup*/*/**/*") if path.is_file()}

    for groups, found in ((1, f"a meta snapshot of format {NEWEST_FORMAT}"), (2, "a backup of version 2")):
        dest = tmp_path / f"backup{groups}"
        with Session(newer.address, dialect="current") as session:
            session.execute(f"CREATE DATABASE root.in{groups} WITH DATA_REGION_GROUP_NUM={groups}")
            session.execute(f"INSERT INTO root.in{groups}.d(time, v) VALUES (1, 1)")
        assert 0 == command("backup", dest, "--node", newer.address).returncode
        before = files()
        for words in (["restore"], ["backup", "--list"], ["backup", "--verify"], ["backup", "--keep", "1"]):
            arguments = ("-m", "iotdb_cluster.cli.main", *words, dest, "--node", older.address)
            process = old.python(*arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            said = process.communicate(timeout=120)[0].partition(" has ")[2]
            advice = f"Nothing is damaged: install release {VERSION} or later\n"
            assert (1, f"{found}, which release 0.2.0 cannot read. {advice}") == (process.returncode, said)
        assert {} != before == files()
    with Session(older.address, dialect="current") as session:
        assert [] == list(session.query("SHOW DATABASES"))


def test_the_release_of_format_4_refuses_a_backup_with_generations_and_this_one_restores_it(machines, tmp_path):
    old, (newer, older, empty) = Release.unpacked(4, tmp_path), machines
    for machine, release in ((newer, THIS), (older, old), (empty, THIS)):
        machine.start(release, [machine])
        wait_until_settled([machine])
    wait_for(lambda: upgrade_of(newer)[1] and upgrade_of(empty)[1], "the clusters have the newest format", 120)
    for turn in (1, 2, 3):
        write(THIS, newer, turn, "log")
    assert 0 == command("backup", tmp_path / "backup", "--node", newer.address).returncode

    arguments = ("-m", "iotdb_cluster.cli.main", "restore", tmp_path / "backup", "--node", older.address)
    process = old.python(*arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    said = process.communicate(timeout=120)[0]
    assert (1, True) == (
        process.returncode,
        f"has a meta snapshot of format {NEWEST_FORMAT}, which release 0.3" in said,
    )
    assert f"Nothing is damaged: install release {VERSION} or later" in said

    assert 0 == command("restore", tmp_path / "backup", "--with-ttl", "--node", empty.address).returncode
    points = content_at(empty, NEWEST_FORMAT)["points"]
    assert content_at(newer, NEWEST_FORMAT)["points"] == points
    assert ("300=1.0 301=1.0", False) == (points["root.nested.line.d.v"], "root.reborn.m2.v" in points)


def without_writers(found):
    return {path: points for path, points in found["points"].items() if not path.startswith("root.s0")} | {
        key: value for key, value in found.items() if not key.isupper() and key != "points"
    }


def test_the_advice_for_two_names_of_format_1_keeps_both_series(machines, tmp_path):
    old = Release.unpacked(1, tmp_path)
    machine = machines[0]
    quoted = "root.plant.tank.'cm'"
    file = tmp_path / "quoted.parquet"

    def start(release):
        machine.start(release, [machine], enable_auto_create_schema=True)
        wait_until_settled([machine])

    def old_command(*words):
        assert 0 == old.python("-m", "iotdb_cluster.cli.main", *words, "--node", machine.address).wait(120)

    def collect(time):
        old_command("sql", "-e", f"INSERT INTO root.plant.tank(timestamp, cm, 'cm') VALUES ({time}, 1.5, 2.5)")

    times = [1_750_000_000_000, 1_750_000_001_000]
    start(old)
    old_command("sql", "-e", "SET STORAGE GROUP TO root.plant")
    collect(times[0])
    machine.stop()
    advice = command("check", machine.data).stdout
    assert "with all writers stopped, export these points" in advice
    assert "--names" in advice
    start(old)
    collect(times[1])
    old_command("export", quoted, file)
    old_command("sql", "-e", f"DELETE TIMESERIES {quoted}; FLUSH")
    machine.stop()
    start(THIS)
    wait_for(lambda: upgrade_of(machine)[1], "the upgrade is complete", 120)
    followers = Followers((machine.host, machine.client_port), "root.plant")
    imported = command("import", file, "--names", "Time,root.plant.tank.cm_2", "--node", machine.address)
    assert 0 == imported.returncode, imported.stderr
    with Session(machine.address) as session:
        assert [(time, 1.5, 2.5) for time in times] == list(session.query("SELECT cm, cm_2 FROM root.plant.tank"))
    followers.check()


def test_a_machine_that_lost_its_disk_hears_members_of_the_release_before(machines, old):
    first, *others = machines
    first.start(old, [first])
    for count, machine in enumerate(others, 2):
        machine.start(old, [first], joins=True)
        wait_for(lambda count=count: len(getattr(first.report(), "slots", ())) == count, "it has joined")
    assert 0 == command("replicas", 3, "--meta", f"{first.host}:{first.meta_port}").returncode
    wait_until_settled(machines)
    lost = first.report().node.identifier
    first.stop()

    # On loopback, it bootstraps at once unless it is told to listen.
    shutil.rmtree(first.data)
    first.start(THIS, [first], bootstrap_listen_ms=10_000)
    assert 2 == first.process.wait(120)
    assert "is empty, but" in first.log()

    # The others are paused, because a call that comes early enough would prevent the second cluster.
    shutil.rmtree(first.data)
    for machine in others:
        machine.process.send_signal(signal.SIGSTOP)
    first.start(THIS, [first])
    wait_for(lambda: getattr(first.report(), "slots", ()), "it has bootstrapped")
    for machine in others:
        machine.process.send_signal(signal.SIGCONT)
    assert 2 == first.process.wait(120)
    assert "bootstrapped a second cluster" in first.log()

    done = command("replace", lost, "-c", first.directory)
    try:
        assert (0, True) == (done.returncode, done.stdout.endswith("\nremoved\n")), done
    finally:
        command("stop", "-c", first.directory)
