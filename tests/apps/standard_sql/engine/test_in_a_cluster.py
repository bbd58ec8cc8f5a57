"""Scans with conditions, limits and aggregates on four nodes with TLS. Each node must ask another one for a region."""

import time
from contextlib import closing

import duckdb
import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.server.query.scan import devices as device_scans
from iotdb_cluster.types.processes.child_environment import TLS_VARIABLES
from tests.apps.backup.conftest import Server
from tests.apps.standard_sql.engine.rig import Database, opened
from tests.certificates import as_settings, issued
from tests.nodes.rig import IP, new_nodes, running, wait_for, wait_until_settled

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
DAYS = 20
DEVICE_COUNT = 36
"""With two series each, IoTDB's SQL binds only samples."""

QUERIES = [
    "SELECT count(*), count(v), sum(n), epoch_ms(min(time)) FROM m",
    "SELECT hall, count(*), avg(v), max(n) FROM m WHERE v > 3 GROUP BY 1 ORDER BY 1",
    "SELECT floor(extract(epoch FROM time) / 86400), count(*), sum(v) FROM m GROUP BY 1 ORDER BY 1 LIMIT 15",
    "SELECT id, n FROM m WHERE v = 5 OR n = 40 ORDER BY time, id",
    "SELECT id, n FROM m ORDER BY time, id LIMIT 50",
    "SELECT DISTINCT ON (id) id, n FROM m WHERE v < 4 ORDER BY id, time DESC",
    "SELECT id, v FROM m WHERE time = (SELECT min(time) FROM m WHERE hall = 'h1') ORDER BY id",
]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    directory = tmp_path_factory.mktemp("cluster")
    files = issued(directory, "node", IP)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in zip(TLS_VARIABLES, ("require", *files.values()), strict=True):
            patch.setenv(name, value)
        with running(new_nodes(directory, 4, replica_num=3, **as_settings(files))) as started:
            wait_until_settled(started)
            yield started


def load(database):
    """Write a row a day for each device, half of them into files. Returns the rows with their tags and ages in days."""
    database.execute("CREATE DATABASE $ WITH DATA_REGION_GROUP_NUM=4")
    database.session.tag_keys(f"root.{database.name}.m", ["hall", "id"])
    newest_ms = int(1000 * time.time()) - DAY_MS // 2
    rows = [
        {
            "device": f"root.{database.name}.m.h{number % 3}.d{number}",
            "time": newest_ms - age * DAY_MS,
            "n": number + age,
            "v": float((number + age) % 7) if age % 4 else None,
            "hall": f"h{number % 3}",
            "id": f"d{number}",
            "age": age,
        }
        for age in reversed(range(DAYS))
        for number in range(DEVICE_COUNT)
    ]
    table = pa.Table.from_pylist(rows)
    written = table.select(["device", "time", "n", "v"])
    database.session.insert_table(written.slice(0, len(rows) // 2))
    database.execute("FLUSH")
    database.session.insert_table(written.slice(len(rows) // 2))
    return table


def check(database, rows, visible="SELECT * FROM written"):
    """Both kinds of SQL give what a plain DuckDB computes from the visible rows."""
    with duckdb.connect() as oracle:
        oracle.register("written", rows)
        oracle.execute(f"CREATE TABLE m AS SELECT * REPLACE (epoch_ms(time) AS time) FROM ({visible})")
        for sql in QUERIES:
            assert oracle.execute(sql).fetchall() == database.rows(sql), sql
        counts = oracle.execute("SELECT id, count(n), count(v) FROM m GROUP BY id").fetchall()
    by_device = database.session.query(f"SELECT count(n), count(v) FROM root.{database.name}.** ALIGN BY DEVICE")
    assert sorted(counts) == sorted((device.rpartition(".")[2], n or 0, v) for device, n, v in by_device)


@pytest.mark.long
def test_a_ttl_with_exceptions_and_a_restore(nodes, tmp_path):
    visible = "SELECT * FROM written WHERE age < CASE WHEN id = 'd1' THEN 99 WHEN hall = 'h1' THEN 5 ELSE 15 END"
    with opened(nodes[0], "aging") as database:
        rows = load(database)
        check(database, rows)
        database.execute("SET TTL TO $.m.h1.d1 INF", "SET TTL TO $.m.h1.** 5d", "SET TTL TO $.** 15d")
        left = [(DAYS + 11 * 5 + 24 * 15,)]
        wait_for(lambda: left == database.rows("SELECT count(n + 0) FROM m"), "the old points have expired")
        check(database, rows, visible)

        server = Server(nodes[1].client_address)
        server.run("backup", tmp_path / "backup")
        database.execute("DROP DATABASE $")
        server.run("restore", tmp_path / "backup", "--database", "root.aging")
        check(database, rows, visible)


def test_a_series_that_the_user_may_not_read_makes_no_row_and_passes_no_test(nodes):
    of_hall = "SELECT * FROM written WHERE hall = 'h1'"
    of_series = "SELECT * REPLACE (NULL AS n) FROM written WHERE id = 'd30' AND v IS NOT NULL"
    with opened(nodes[0], "guarded") as database:
        rows = load(database)
        database.execute("CREATE USER anna 'a secret'", "GRANT READ_DATA ON $.m.h1.**, $.m.h0.d30.v TO USER anna")
        check(database, rows)
        with opened(nodes[0], "guarded", "anna", "a secret") as own:
            check(own, rows, f"{of_hall} UNION ALL {of_series}")
            database.execute("REVOKE READ_DATA ON $.m.h0.d30.v FROM USER anna")
            check(own, rows, of_hall)


@pytest.mark.long
def test_a_query_outlives_the_node_that_gave_its_first_page(nodes, monkeypatch):
    addresses = [node.client_address for node in nodes]
    real = NodeReader.rows

    def read_and_stop(*arguments):
        for block in real(*arguments):
            yield block
            asked.stop()

    with InternalSession(addresses, dialect="current") as session, closing(Engine(session)) as engine:
        engine.search_path = ["shaky"]
        database = Database("shaky", session, engine)
        rows = load(database)
        asked = nodes[addresses.index(session.node)]
        monkeypatch.setattr(device_scans, "PAGE_CELLS", 100)
        monkeypatch.setattr(NodeReader, "rows", read_and_stop)
        check(database, rows)
    assert asked.exit_status is not None
    asked.start()
    wait_until_settled(nodes)
