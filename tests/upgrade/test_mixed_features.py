"""While a node of the previous release is a member, the features of that release work on all nodes."""

import json
from contextlib import ExitStack
from random import Random
from urllib.request import urlopen

import pyarrow.parquet as pq
import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.apps.backup.conftest import Server
from tests.apps.pipe.rig import EIGHT, SOURCE, TARGET, Site
from tests.ports import unused_ports
from tests.process.conftest import wait_for
from tests.project.followers import HOUR_MS
from tests.upgrade.make_fixtures import flush
from tests.upgrade.releases import Machine, Release, kill_all, wait_until_settled
from tests.upgrade.test_real_pipes import send
from tests.upgrade.test_real_releases import THIS, TINY_LOG, groups_with

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

PLCS, TAGS = 6, 40


def site(machine, database=SOURCE):
    return Site([(machine.host, machine.client_port)], database)


def server(machine):
    return Server((machine.host, machine.client_port))


def content(machine, database):
    with site(machine, database) as session:
        return session.content()


def check_replicas(machine, database, points):
    """A weak read gets the node's own replicas, which may lag for a moment."""
    with site(machine, database) as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        wait_for(lambda: points == session.content(), f"the replicas of {database} have exactly these points")


def send_changes(machine, first, count):
    """Send lines as Telegraf makes them of OPC UA, with one tag of a PLC in each. Return their points."""
    random = Random(first)
    changes = [
        (f"plc{at % PLCS}", f"tag{random.randrange(TAGS)}", first + at, random.randrange(9) + 0.5)
        for at in range(count)
    ]
    body = "".join(f"{plc} {tag}={value} {time}\n" for plc, tag, time, value in changes)
    address = f"http://{machine.host}:{machine.http_port}/write?db=plant&precision=ms&u=root&p=root"
    with urlopen(address, body.encode(), timeout=120) as response:
        assert 204 == response.status
    return {(f"{plc}.{tag}", time): value for plc, tag, time, value in changes}


def check_followers(edge, centre, points):
    """The continuous query and the pipe follow these points. The cluster is both sides of the pipe."""
    with site(edge) as source, site(centre, TARGET) as target:
        send(THIS, source, target, "--once", 0)
        assert points == source.content() == target.content()
        source.wait_for_counts(points)
        assert [] == source.rows("SHOW PIPE LOSSES") + source.rows("SHOW CQ LOSSES")


def check_rows(machine, database):
    """Whole numbers create DOUBLE series in each data group, and no device may lie below them."""
    devices = [f"{database}.d{number}" for number in range(12)]
    with site(machine, database) as session:
        session.execute(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=3")
        session.insert_rows([(device, EIGHT, ["many"], [1]) for device in devices])
        for device in devices:
            session.insert_row(device, EIGHT, ["one"], [1])
        assert {"DOUBLE"} == {row["DataType"] for row in session.rows(f"SHOW TIMESERIES {database}.**")}
        assert 2 * len(devices) == len(session.content())
        session.execute(f"CREATE DATABASE {database}_whole")
        session.insert_row(f"{database}_whole.d", EIGHT, ["v"], [0.5])
        with pytest.raises(RequestError, match=rf"{database}_whole\.d\.v"):
            session.insert_rows([(f"{database}_whole.d.v", EIGHT + at, ["below"], [0.5]) for at in range(2)])


def check_copies(machine, name, directory, points):
    """Copy the sparse devices through one node by SELECT INTO, by an export, and by a backup."""
    with site(machine) as session:
        session.execute(f"SELECT ** INTO root.into_{name}.::(::) FROM {SOURCE}")
    assert points == content(machine, f"root.into_{name}")

    server(machine).run("export", f"{SOURCE}.**", directory / f"{name}.parquet")
    exported = pq.read_table(directory / f"{name}.parquet")
    times = exported.column(0).cast("int64").to_pylist()
    assert points == {
        (path.removeprefix(f"{SOURCE}."), time): value
        for path in exported.column_names[1:]
        for time, value in zip(times, exported[path].to_pylist(), strict=True)
        if value is not None
    }

    restored = f"root.restored_{name}"
    restore = ("restore", directory / name, "--database", SOURCE, "--as", restored)
    server(machine).run("backup", directory / name)
    server(machine).run(*restore)
    with site(machine, restored) as session:
        assert points == session.content()
        session.delete("**", EIGHT, EIGHT + 100)
        server(machine).run(*restore, "--merge")
        assert points == session.content()


def errors_in_log_of(machine):
    lines = machine.log().splitlines()
    events = [json.loads(line) for line in lines if line.startswith("{")]
    return [each for each in events if each.get("level") in ("error", "critical")] + [
        line for line in lines if "Traceback" in line
    ]


def test_features_work_and_the_old_node_keeps_every_point(tmp_path):
    old = Release.unpacked(MINIMUM_FORMAT, tmp_path)
    machines = new, other, last = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in (1, 2, 3)]
    new.http_port = next(unused_ports())
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine in machines:
            machine.start(old if machine is last else THIS, machines, log_keep_entries=TINY_LOG)
        wait_until_settled(machines)
        wait_for(lambda: "gateway_serves" in new.log(), "the gateway listens", 120)
        with site(last) as session:
            session.execute(f"CREATE DATABASE {SOURCE} WITH DATA_REGION_GROUP_NUM=3")
            session.count_by_hour()
        points = {}
        for hour in range(3):
            points |= send_changes(new, EIGHT + hour * HOUR_MS, 600)
        flush(old, machines)
        check_followers(new, last, points)

        # The old node misses more entries than the logs keep, so it copies the files of the new nodes.
        last.stop()
        points |= send_changes(new, EIGHT + 3 * HOUR_MS, 6_000)
        for second in range(13 * TINY_LOG):
            points |= send_changes(new, EIGHT + 4 * HOUR_MS + 1_000 * second, PLCS)
        flush(old, [new, other])
        last.start(old, machines, log_keep_entries=TINY_LOG)
        wait_until_settled(machines)
        groups = {new.report().header_of(f"{SOURCE}.plc{number}") for number in range(PLCS)}
        wait_for(lambda: groups <= groups_with("snapshot_installed", last), "it has snapshots")
        check_replicas(last, SOURCE, points)
        check_followers(last, new, points)

        # The query and the pipe must remove scattered results and points.
        for machine, hour in ((new, 0), (last, 2), (new, 4)):
            first = EIGHT + hour * HOUR_MS
            with site(machine) as session:
                session.delete("plc1.*", first, first + HOUR_MS - 1)
            gone = [key for key in points if key[0].startswith("plc1.") and first <= key[1] < first + HOUR_MS]
            points = {key: points[key] for key in points.keys() - gone}
        for name, machine in (("new", new), ("old", last)):
            check_rows(machine, f"root.rows_{name}")
            check_copies(machine, name, tmp_path, points)
        check_followers(new, last, points)
        wait_until_settled(machines)
        for machine in machines:
            assert MINIMUM_FORMAT == machine.report().cluster_format
            for database in (SOURCE, TARGET, "root.into_new", "root.restored_new"):
                check_replicas(machine, database, points)

        last.stop()
        last.start(THIS, machines, log_keep_entries=TINY_LOG)
        wait_until_settled(machines)
        wait_for(lambda: {NEWEST_FORMAT} == {each.report().cluster_format for each in machines}, "the format", 120)
        check_rows(last, "root.rows_upgraded")
        with site(last) as session:
            session.execute(f"DELETE FROM {SOURCE}.*.tag1 WHERE tag1 > 4")
        points = {key: value for key, value in points.items() if not (key[0].endswith(".tag1") and value > 4)}
        check_followers(last, new, points)
        server(last).run("rename", "root.restored_old", "root.renamed", "-y")
        for machine in machines:
            assert content(machine, "root.restored_new") == content(machine, "root.renamed")
            assert [] == errors_in_log_of(machine)
