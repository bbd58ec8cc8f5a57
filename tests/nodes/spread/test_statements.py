"""CREATE and ALTER DATABASE with a number of data groups, and what users see of a spread database."""

import itertools

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.client.admin.calls import ask_current_report, ask_health
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.apps.backup.conftest import Server, command
from tests.nodes.rig import logged_in, wait_for

pytestmark = pytest.mark.slow

NUMBERS = itertools.count()


@pytest.fixture
def path():
    return f"root.groups{next(NUMBERS)}"


@pytest.fixture(params=["2020", "current"])
def session(request, trio):
    with Session([trio[0].client_address], dialect=request.param) as opened:
        yield opened


def groups_of(trio, path):
    return len(ask_current_report(trio[0].meta_address).databases[path].region_bytes)


@pytest.mark.parametrize(
    ("options", "groups"),
    [("", 3), ("WITH DATA_REGION_GROUP_NUM=1", 1), ("WITH max_data_region_group_num=2, TTL=3600000ms", 2),
     ("WITH SCHEMA_REGION_GROUP_NUM=1 DATA_REGION_GROUP_NUM=5000", 3)],
)  # fmt: skip
def test_create_takes_the_number_of_groups(trio, session, path, options, groups):
    session.execute(f"CREATE DATABASE {path} {options}")
    assert (groups_of(trio, path), session.warning) == (groups, None)


def test_alter_spreads_a_database_of_a_plain_client_and_warns_once(trio, session, path):
    with logged_in(trio[1]) as plain:
        plain.set_storage_group(path)
        for device in range(20):
            plain.insert(f"{path}.d{device}", 1, s="1")
    assert groups_of(trio, path) == 1
    session.execute(f"ALTER DATABASE {path} WITH MAX_DATA_REGION_GROUP_NUM=2")
    assert f"warning: clients of IoTDB 0.10 that compute the slot of {path}" in session.warning
    session.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=6")
    assert session.warning is None
    wait_for(lambda: groups_of(trio, path) == 3 and not trio[0].report().change, "it is spread")
    assert len(session.paths(path)) == 20


@pytest.mark.parametrize(
    ("statement", "words"),
    [("ALTER DATABASE {} WITH DATA_REGION_GROUP_NUM=0", "needs DATA_REGION_GROUP_NUM=1 or more"),
     ("ALTER DATABASE {} WITH DATA_REGION_GROUP_NUM=2", "is not a database"),
     ("ALTER DATABASE {} WITH DATA_REGION_NUM=2", "needs DATA_REGION_GROUP_NUM"),
     ("ALTER DATABASE {}", "expected.* WITH")],
)  # fmt: skip
def test_a_wrong_statement_is_explained(session, path, statement, words):
    with pytest.raises(RequestError, match=words):
        session.execute(statement.format(path))


def test_create_takes_0_groups_for_the_default(trio, session, path):
    session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=0")
    assert 3 == groups_of(trio, path)


def test_create_says_that_it_does_not_change_an_existing_database(trio, path):
    with Session([trio[0].client_address], dialect="2020") as session:
        session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=1")
        session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
        assert "ALTER DATABASE" in session.warning
    assert groups_of(trio, path) == 1


def test_alter_needs_the_privilege_for_databases(trio, path):
    user = path.removeprefix("root.")
    with Session([trio[0].client_address], dialect="current") as main:
        main.execute(f"CREATE DATABASE {path}")
        main.execute(f"CREATE USER {user} 'long-password'")
        with Session([trio[0].client_address], user, "long-password", dialect="current") as other:
            with pytest.raises(RequestError, match="MANAGE_DATABASE"):
                other.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
            main.execute(f"GRANT MANAGE_DATABASE ON root.** TO USER {user}")
            other.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
        main.execute(f"DROP USER {user}")


def test_show_regions_and_details_tell_where_a_database_is(trio, session, path):
    session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=2")
    session.execute(f"CREATE DATABASE {path}_other")
    session.insert_tablet(f"{path}.d", pa.table({"time": range(5_000), "s": np.random.default_rng(1).random(5_000)}))

    def regions():
        return session.query(f"SHOW DATA REGIONS OF DATABASE {path}, root.absent").to_arrow().to_pylist()

    rows = wait_for(lambda: (found := regions()) and any(row["SizeBytes"] for row in found) and found, "sizes")
    report = trio[0].report()
    replicas = [(group, node) for group in sorted(set(report.buckets[path])) for node in report.group_members[group]]
    assert [(row["RegionId"], row["DataNodeId"]) for row in rows] == replicas
    assert {(row["Database"], row["Status"], row["SeriesSlotNum"]) for row in rows} == {(path, "Running", 60)}
    assert {row["RegionId"] for row in rows if row["SizeBytes"]} == {report.header_of(f"{path}.d")}
    assert {row["RpcPort"] for row in rows} == {node.client_address[1] for node in trio}
    details = session.query(
        "SHOW DATABASES DETAILS root.groups*" if session.dialect == "current" else "SHOW DATABASES DETAILS"
    )
    numbers = {row[0]: row[-3:] for row in details}
    assert (numbers[path], numbers[f"{path}_other"]) == ((2, 1, 2), (3, 1, 120))


def test_a_direct_session_writes_each_device_to_its_leader(trio, path):
    with Session([node.client_address for node in trio], direct=True) as session:
        session.execute(f"CREATE DATABASE {path}")
        table, headers = trio[0]._process._node.cluster.state.table, {node.node.identifier: node for node in trio}
        for device in (f"{path}.d{number}" for number in range(12)):
            session.insert_row(device, 1, ["s"], [1])
            leader = headers[table.region_of(path, device).group]
            assert session._logins.failover_for(device).address == leader.client_address
            with SeriesReader(leader.meta_address) as reader:
                assert reader.read(f"{device}.s").values.tolist() == [1]


def test_reports_name_only_the_databases_that_the_caller_may_see(trio, session, path):
    session.execute(f"CREATE DATABASE {path}")
    assert path in session.report().databases
    assert path not in ask_health(trio[0].client_address, confirm=False).to_json()


def test_the_prompt_keeps_the_warning_of_alter_out_of_its_output(trio, path):
    groups = f"DATABASE {path} WITH DATA_REGION_GROUP_NUM"
    statements = f"CREATE {groups}=1; ALTER {groups}=2"
    done = command("sql", "-e", statements, "--node", Server(trio[0].client_address).address)
    assert (done.status, done.out, done.err.count("warning: clients of IoTDB 0.10")) == (0, "", 1)
    wait_for(lambda: groups_of(trio, path) == 2 and not trio[0].report().change, "it is spread")


@pytest.mark.parametrize("pattern", ["**", "d1.**", "**.s"])
def test_last_takes_two_stars_in_both_dialects(session, path, pattern):
    session.insert_row(f"{path}.d1", 1, ["s"], [1])
    assert [row[1] for row in session.query(f"SELECT LAST {pattern} FROM {path}")] == [f"{path}.d1.s"]


def test_a_delete_with_more_paths_than_fit_into_one_call_reaches_all_groups(trio, path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.requests.regions._PLANS_AT_ONCE", 4)
    devices = [f"{path}.d{number}" for number in range(20)]
    with Session([trio[0].client_address]) as session:
        session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
        session.insert_table(pa.table({"device": devices, "time": [1_700_000_000_000] * 20, "s": [1.5] * 20}))
        session.execute(f"DELETE TIMESERIES {', '.join(f'{device}.s' for device in devices[1:])}")
        assert [f"{devices[0]}.s"] == [row[0] for row in session.query(f"SHOW TIMESERIES {path}.**")]
