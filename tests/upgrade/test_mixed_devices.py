"""Reads of many devices in a cluster of this release and of the one before, where each node has half of the devices."""

import numpy as np
import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan.series_runs import FEW_SERIES
from iotdb_cluster.types.formats import NEWEST_FORMAT, Feature
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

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
        wait_until_settled(machines)
        with Session(old.address, dialect="current") as session:
            session.execute("CREATE DATABASE root.fleet WITH DATA_REGION_GROUP_NUM=2")
            values = {f"s{field}": np.arange(DEVICES) + field / 4 for field in range(FIELDS)}
            devices = np.array([f"d{number}" for number in range(DEVICES)])
            session.insert_table({"device": devices, "time": np.arange(DEVICES), **values}, prefix="root.fleet")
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
