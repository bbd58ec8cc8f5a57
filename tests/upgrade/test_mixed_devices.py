"""Reads of many devices in a cluster of this release and of an earlier one, where each node has half of the devices."""

import numpy as np
import psycopg
import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan.series_runs import FEW_SERIES
from iotdb_cluster.types.formats import FORMAT_7, NEWEST_FORMAT, Feature
from tests.client.internal import internal
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, free_ports, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)
FIELDS = 10
DEVICES = FEW_SERIES // FIELDS + 1
STATEMENTS = (
    "SELECT LAST * FROM root.fleet.*",
    "SELECT LAST s1 FROM root.fleet.*",
    "SELECT s2, s3 FROM root.fleet.* ALIGN BY DEVICE",
    "SHOW TIMESERIES root.fleet.**",
)


def write_fleet(machine, prefix):
    """Device n has one row at the time n, and its field `s0` is n."""
    with Session(machine.address, dialect="current") as session:
        session.execute("CREATE DATABASE root.fleet WITH DATA_REGION_GROUP_NUM=2")
        values = {f"s{field}": np.arange(DEVICES) + field / 4 for field in range(FIELDS)}
        devices = np.array([f"d{number}" for number in range(DEVICES)])
        session.insert_table({"device": devices, "time": np.arange(DEVICES), **values}, prefix=prefix)
        assert 2 == len(set(session.report().buckets["root.fleet"]))


def answers(machine):
    with Session(machine.address, dialect="current") as session:
        return [list(session.query(statement)) for statement in STATEMENTS]


def scanned_rows(machine):
    with Session(machine.address) as session:
        return sum(map(len, session.scan("root.fleet.**")))


def test_statements_agree_on_both_releases_and_scans_wait_for_the_upgrade(tmp_path):
    before = Release.unpacked(Feature.DEVICE_SCANS.first_format - 1, tmp_path)
    machines = new, old = [Machine(tmp_path / name, "127.0.0.1") for name in ("new", "old")]
    try:
        new.start(THIS, machines, replica_num=1)
        old.start(before, machines, replica_num=1)
        wait_until_settled(machines, replicas=1)
        write_fleet(old, "root.fleet")
        expected = answers(old)
        assert [DEVICES * FIELDS, DEVICES, DEVICES, DEVICES * FIELDS] == list(map(len, expected))
        assert expected == answers(new)
        for machine in machines:
            with pytest.raises(RequestError, match="finish the upgrade"):
                scanned_rows(machine)

        old.stop()
        old.start(THIS, machines, replica_num=1)
        wait_for(lambda: all(f'"format": {NEWEST_FORMAT}' in each.log() for each in machines), "the upgrade", 120)
        for machine in machines:
            assert expected == answers(machine)
            assert DEVICES == scanned_rows(machine)
    finally:
        kill_all(machines)


def of_classes(machine):
    """The list of the devices, and the results of statements that this release computes for classes of them."""
    statements = (
        "SELECT avg(s0), stddev(s1) FROM root.fleet.** WHERE s2 > 100 GROUP BY TAGS(id)",
        "SELECT count(s0) FROM root.fleet.** WHERE s2 > 100 GROUP BY TAGS(site)",
        "SELECT time_weighted_avg(s0) FROM root.fleet.** WHERE time < 1000 ALIGN BY DEVICE",
    )
    with Session(machine.address, dialect="current") as session:
        devices = session.devices("root.fleet.**")
        listed = devices.paths, devices.kinds, devices.kind_of.tolist()
        return listed, [list(session.query(statement)) for statement in statements]


def test_devices_are_listed_in_the_same_order_before_and_after_they_travel_as_columns(tmp_path):
    before = Release.unpacked(Feature.LISTINGS_AS_COLUMNS.first_format - 1, tmp_path)
    machines = new, old = [Machine(tmp_path / name, "127.0.0.1") for name in ("new", "old")]
    try:
        new.start(THIS, machines, replica_num=1)
        old.start(before, machines, replica_num=1)
        wait_until_settled(machines, replicas=1)
        write_fleet(old, "root.fleet.truck")
        with Session(old.address) as session:
            internal(session).tag_keys("root.fleet.truck", ["id"])
        expected = of_classes(old)
        assert [DEVICES, 1, DEVICES] == list(map(len, expected[1]))
        assert expected == of_classes(new)

        old.stop()
        old.start(THIS, machines, replica_num=1)
        wait_for(lambda: all(f'"format": {NEWEST_FORMAT}' in each.log() for each in machines), "the upgrade", 120)
        assert [expected, expected] == list(map(of_classes, machines))
    finally:
        kill_all(machines)


def test_a_node_joins_release_0_6_0_by_auto_and_aggregates_the_devices_of_both_nodes(tmp_path):
    machines = new, old = [Machine(tmp_path / name, "127.0.0.1") for name in ("new", "old")]
    pg_ports = free_ports("127.0.0.1", 2)
    numbers = range(DEVICES)
    aggregates = {
        "SELECT count(s0), sum(s0), max_value(s0) FROM root.fleet.** GROUP BY LEVEL = 1": [
            (DEVICES, sum(numbers), numbers[-1])
        ],
        "SELECT sum(s0) FROM root.fleet.** GROUP BY([0, 20), 10ms), LEVEL = 1": [(0, 45), (10, 145)],
    }
    standard_sql = {
        "SELECT count(*), sum(s0), max(s4 - s0) FROM truck": [(DEVICES, sum(numbers), 1)],
        "SELECT count(*), min(s0) FROM truck WHERE s0 >= 10 AND s1 < 20": [(10, 10)],
        "SELECT sum(s0) FROM truck GROUP BY time_bucket('10 milliseconds', time) ORDER BY 1 LIMIT 2": [(45,), (145,)],
        "SELECT s0 FROM truck ORDER BY time DESC LIMIT 3": [(number,) for number in numbers[:-4:-1]],
        "SELECT s0 FROM truck ORDER BY s0": [(number,) for number in numbers],
    }
    try:
        old.start(Release.unpacked(FORMAT_7, tmp_path), [old], pg_port=pg_ports[1])
        wait_until_settled([old])
        new.start(THIS, [old], is_auto=True, pg_port=pg_ports[0])
        wait_until_settled(machines, replicas=1)
        assert FORMAT_7 == new.report().cluster_format
        write_fleet(new, "root.fleet.truck")
        for machine, pg_port in zip(machines, pg_ports, strict=True):
            with Session(machine.address, dialect="current") as session:
                assert aggregates == {statement: list(session.query(statement)) for statement in aggregates}
            wait_for(lambda machine=machine: machine.report().pg_port, "it serves standard SQL")
            with psycopg.connect(host=machine.host, port=pg_port, user="root", password="root", dbname="fleet") as port:
                assert standard_sql == {statement: port.execute(statement).fetchall() for statement in standard_sql}
    finally:
        kill_all(machines)
