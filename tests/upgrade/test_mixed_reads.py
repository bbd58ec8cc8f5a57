"""A node of the previous release and a new one read each other's data groups, and give the same results."""

from contextlib import ExitStack

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.process.conftest import wait_for
from tests.upgrade.releases import Machine, Release, kill_all, wait_until_settled
from tests.upgrade.test_real_releases import THIS

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

START, ROWS = 1_710_313_200_000, 30_000
QUERIES = [
    "SELECT * FROM DB.d",
    "SELECT v, s FROM DB.d WHERE v > 29000 AND s = 's3'",
    "SELECT v FROM DB.d WHERE v < 5 OR w > 29990",
    "SELECT v, w FROM DB.d ORDER BY time DESC LIMIT 10",
    "SELECT count(v), max_value(w), last_value(s), mode(s) FROM DB.d GROUP BY([START, END), 7s)",
    "SELECT v FROM DB.* WHERE v > 29995 ALIGN BY DEVICE",
    "SELECT LAST * FROM DB.d ORDER BY TIMESERIES",
]


def test_each_node_reads_the_only_replica_on_the_other(tmp_path):
    releases = Release.unpacked(MINIMUM_FORMAT, tmp_path), THIS
    machines = [Machine(tmp_path / name, "127.0.0.1") for name in ("old", "new")]
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine, release in zip(machines, releases, strict=True):
            machine.start(release, machines, replica_num=1)
        wait_until_settled(machines, replicas=1)
        old, new = (stack.enter_context(Session([machine.address])) for machine in machines)
        names = [f"root.db{number}" for number in range(20)]
        new.execute_batch([f"CREATE DATABASE {name} WITH DATA_REGION_GROUP_NUM=1" for name in names])
        wait_for(lambda: machines[1].report().header_of(f"{names[-1]}.d"), "the report has the databases")
        report = machines[1].report()
        databases = {report.header_of(f"{name}.d"): name for name in names}
        assert {member.identifier for member in report.members} == set(databases)

        for database in databases.values():
            device, numbers = f"{database}.d", range(ROWS)
            columns = [numbers, [f"s{number % 7}" for number in numbers]]
            new.insert_tablet(device, ["v", "s"], ["INT64", "TEXT"], [START + at for at in numbers], columns)
            new.execute("FLUSH")
            new.insert_tablet(device, ["w"], ["INT64"], [START + at for at in numbers[::3]], [numbers[::3]])
            new.execute(f"DELETE FROM {device}.v WHERE time >= {START + 100} AND time < {START + 200}")
            kept = [(START + number, number) for number in numbers if not 100 <= number < 200]
            assert kept == list(old.query(f"SELECT v FROM {device}"))
            for query in QUERIES:
                text = query.replace("DB", database).replace("START", str(START)).replace("END", str(START + ROWS))
                rows = list(old.query(text))
                assert rows, text
                assert rows == list(new.query(text)), text
