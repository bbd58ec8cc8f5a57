"""Large tables that a session divides among the leaders of a spread database."""

import numpy as np
import pyarrow as pa
import pytest
from pyarrow import csv

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RowsRefused, StatusCode
from iotdb_cluster.server.requests.ingest.router import Router
from tests.apps.backup.conftest import Server

pytestmark = pytest.mark.slow

DEVICES, TIMES = 60, 50
ROWS = 3 * DEVICES * TIMES


@pytest.fixture
def server(trio):
    return Server(trio[0].client_address, trio[0])


@pytest.fixture
def path(server, new_name):
    server.sql(f"CREATE DATABASE {(path := new_name())}")
    return path


@pytest.fixture
def groups_of_requests(monkeypatch):
    """For each request with blocks: the node that has routed it, and the groups that it had rows for.

    A request takes several attempts if a group does not serve the slots of a new database yet.
    """
    found, parts_of = [], Router._parts
    by_request = {}

    async def noted(router, insert):
        if insert.is_first_attempt:
            by_request[id(insert)] = set()
            found.append((router._context.me.identifier, by_request[id(insert)]))
        parts = await parts_of(router, insert)
        by_request[id(insert)].update(part.group for part in parts)
        return parts

    monkeypatch.setattr(Router, "_parts", noted)
    return found


def table(rows=ROWS):
    """The value of a row is its position. Each point is written three times."""
    positions = np.arange(rows)
    devices = [f"d{number}" for number in positions % DEVICES]
    return pa.table({"time": positions // DEVICES % TIMES, "device": devices, "v": positions + 0.5})


def values_in(server, path):
    return sorted(value for _, _, value in server.sql(f"SELECT v FROM {path}.* ALIGN BY DEVICE"))


def each_leader_alone(trio):
    return sorted((node.node.identifier, {node.node.identifier}) for node in trio)


def test_each_leader_gets_only_its_own_rows_and_the_last_row_counts(trio, server, path, groups_of_requests):
    with Session(server.address, direct=True) as session:
        assert ROWS == session.insert_table(table(), prefix=path, keep_last=True)
    assert each_leader_alone(trio) == sorted(groups_of_requests)
    assert table()["v"].to_pylist()[-DEVICES * TIMES :] == values_in(server, path)


def test_a_user_with_few_rights_learns_the_positions_of_refused_rows(trio, server, path, groups_of_requests):
    user, password = f"writer_{path[5:]}", "a long password"
    grants = [f"GRANT WRITE_DATA ON {path}.d{number}.** TO USER {user}" for number in range(DEVICES) if number != 7]
    server.sql(f"CREATE USER {user} '{password}'", *grants, f"CREATE TIMESERIES {path}.d20.v BOOLEAN")
    with Session(server.address, user, password, direct=True) as session, pytest.raises(RowsRefused) as refusal:
        session.insert_table(table(), prefix=path, keep_last=True)
    expected = dict.fromkeys(range(7, ROWS, DEVICES), StatusCode.NO_PERMISSION_ERROR)
    expected |= dict.fromkeys(range(20, ROWS, DEVICES), StatusCode.METADATA_ERROR)
    assert expected == {row: error.code for row, error in refusal.value.errors.items()}
    assert each_leader_alone(trio) == sorted(groups_of_requests)
    assert [((DEVICES - 2) * TIMES,)] == server.sql(f"SELECT count(v) FROM {path}.* GROUP BY LEVEL = 1")


@pytest.mark.long
def test_an_import_and_an_overwriting_merge_write_to_the_leaders(trio, server, path, groups_of_requests, tmp_path):
    rows = table().set_column(0, "time", [1_700_000_000_000 + np.arange(ROWS)])
    csv.write_csv(rows, tmp_path / "rows.csv")
    server.run("import", tmp_path / "rows.csv", "--prefix", path, "--device-column", "device")
    assert each_leader_alone(trio) == sorted(groups_of_requests)

    server.run("backup", tmp_path / "backup")
    with Session(server.address) as session:
        session.insert_table(rows.set_column(2, "v", [np.zeros(ROWS)]), prefix=path)
    groups_of_requests.clear()
    server.run("restore", tmp_path / "backup", "--merge", "--overwrite", "--database", path)
    assert each_leader_alone(trio) == sorted(groups_of_requests)
    assert rows["v"].to_pylist() == values_in(server, path)
