"""Queries that join series, tables and views equal PostgreSQL's, whatever happens to the cluster."""

import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.client.session import Session
from tests.apps.standard_sql.engine.postgres import postgres_answer, real_postgres
from tests.apps.standard_sql.engine.rig import plain
from tests.nodes.rig import free_ports
from tests.process.clusters import address, has_settled
from tests.process.conftest import wait_for
from tests.process.moving import leader_of

pytestmark = [pytest.mark.process, pytest.mark.long]

ZONE = "Europe/Berlin"
START = datetime(2024, 10, 25, tzinfo=UTC)
"""Summer time ends two days later."""

COLUMNS = {
    "line": "time timestamptz, asset text, product bigint, items bigint, kw double precision",
    "machines": "id bigint, code text, model text, hall text, rated double precision, since date",
    "halls": "name text, site text",
    "products": "id bigint, name text, price numeric(8, 2)",
    "repairs": "code text, began timestamptz, ended timestamptz, part text",
}

VIEWS = [
    """enriched AS SELECT l.time, l.asset, l.product, l.items, l.kw, m.hall, m.model
       FROM line l JOIN machines m ON m.code = l.asset""",
    """shifts AS
       SELECT date_bin('8 hours', time AT TIME ZONE 'Europe/Berlin', timestamp '2024-01-01 06:00') AS shift, hall,
              sum(items) AS items, sum(items * price) AS value
       FROM enriched JOIN products ON products.id = product GROUP BY 1, 2""",
    "newest AS SELECT DISTINCT ON (asset) asset, time, kw FROM line ORDER BY asset, time DESC",
    "daily (day, asset, energy) AS SELECT time::date, asset, sum(kw) FROM line GROUP BY 1, 2",
    """busy AS WITH totals AS (SELECT asset, sum(items) AS items FROM line GROUP BY 1)
       SELECT * FROM totals WHERE items > (SELECT avg(items) FROM totals)""",
    "ranking AS SELECT name, price FROM products ORDER BY price DESC, name LIMIT 3",
]

QUERIES = [
    "SELECT * FROM machines ORDER BY id",
    "SELECT hall, count(*), avg(kw) FROM line JOIN machines ON code = asset GROUP BY 1 ORDER BY 1",
    """SELECT model, max(kw / rated)
       FROM line l JOIN machines m ON m.id = l.asset::int WHERE hall = 'north' GROUP BY 1 ORDER BY 1""",
    "SELECT asset, count(*), max(model) FROM line LEFT JOIN machines ON code = asset GROUP BY 1 ORDER BY 1",
    "SELECT code, count(kw), min(time) FROM machines LEFT JOIN line ON code = asset GROUP BY 1 ORDER BY 1",
    """SELECT site, sum(items)
       FROM line JOIN machines ON code = asset JOIN halls ON name = hall WHERE site = 'Ulm' GROUP BY 1""",
    "SELECT name, sum(items * price) FROM line JOIN products ON id = product GROUP BY 1 ORDER BY 1",
    """SELECT part, count(*), min(kw) FROM repairs r JOIN line l ON l.asset = r.code AND time >= began AND time < ended
       GROUP BY 1 ORDER BY 1""",
    """SELECT code FROM machines m
       WHERE NOT EXISTS (SELECT 1 FROM line WHERE asset = m.code AND kw > 19.9) ORDER BY 1""",
    "SELECT count(*), sum(kw) FROM line WHERE asset IN (SELECT code FROM machines WHERE since < '2020-01-01')",
    "SELECT * FROM shifts ORDER BY shift, hall",
    """SELECT site, sum(value)
       FROM shifts JOIN halls ON name = hall WHERE shift >= '2024-10-26 22:00' GROUP BY 1 ORDER BY 1""",
    "SELECT time, asset, kw FROM enriched WHERE hall = 'south' ORDER BY time DESC, asset LIMIT 7",
    """SELECT date_trunc('day', time), model, avg(kw)
       FROM enriched WHERE time < '2024-10-28' GROUP BY 1, 2 ORDER BY 1, 2""",
    "SELECT code, asset, kw > rated / 2 AS is_loaded FROM newest FULL JOIN machines ON code = asset ORDER BY 1, 2",
    "SELECT day, asset, energy - lag(energy) OVER (PARTITION BY asset ORDER BY day) AS rise FROM daily ORDER BY 1, 2",
    "SELECT asset, items, kw FROM busy JOIN newest USING (asset) ORDER BY 1",
    "SELECT * FROM ranking",
    """SELECT m.code, d.day, d.energy FROM machines m,
       LATERAL (SELECT * FROM daily WHERE asset = m.code ORDER BY energy DESC, day LIMIT 1) d ORDER BY 1""",
    """SELECT hall AS name, percentile_cont(0.5) WITHIN GROUP (ORDER BY kw) AS figure FROM enriched GROUP BY 1
       UNION ALL SELECT name, price::float FROM ranking ORDER BY 1""",
]


def tables():
    """The rows of each table. Machine 7 has no points, and the list of machines lacks machine 1."""
    chance = random.Random(1)
    line = [
        (
            START + timedelta(minutes=10 * step),
            str(asset),
            1 + step // 50 % 5,
            chance.randrange(40),
            chance.randrange(800) / 40 if step % 9 else None,
        )
        for step in range(600)
        for asset in range(1, 7)
    ]
    machines = [
        (n, str(n), f"model {n % 3}", ("north", "south", None)[n % 5 % 3], 10.0 * n, date(2014 + n, 1, 1))
        for n in range(2, 8)
    ]
    repairs = [
        (
            str(1 + n % 7),
            START + timedelta(hours=7 * (n // 2)),
            START + timedelta(hours=7 * (n // 2) + 2),
            f"part {n % 4}",
        )
        for n in range(24)
    ]
    rows = {
        "line": line,
        "machines": machines,
        "halls": [("north", "Ulm"), ("south", "Bonn")],
        "products": [(n, f"gear {n}", Decimal(137 * n) / 100 + Decimal("0.01")) for n in range(1, 5)],
        "repairs": repairs,
    }
    return {
        name: (rows[name], [each.split()[0] for each in COLUMNS[name].replace("8, 2", "").split(", ")]) for name in rows
    }


def answers_of_postgres():
    with real_postgres() as postgres:
        postgres.execute(f"SET TIME ZONE '{ZONE}'")
        for name, (rows, _) in tables().items():
            postgres.execute(f"CREATE TABLE {name} ({COLUMNS[name]})")
            with postgres.cursor().copy(f"COPY {name} FROM STDIN") as copy:
                for row in rows:
                    copy.write_row(row)
        for view in VIEWS:
            postgres.execute(f"CREATE VIEW {view}")
        return [postgres_answer(postgres, sql) for sql in QUERIES]


def session_at(node):
    return Session([(node.ip, node.client_port)], dialect="standard", time_zone=ZONE, timeout_ms=120_000)


def check(node, expected, schema="shop"):
    with session_at(node) as session:
        session.execute(f"SET search_path = {schema}")
        for sql, (names, rows) in zip(QUERIES, expected, strict=True):
            result = session.query(sql)
            found = [tuple(map(plain, row)) for row in result]
            close = [tuple(pytest.approx(each) if isinstance(each, float) else each for each in row) for row in rows]
            assert rows, sql
            assert (names, close) == (list(result.columns), found), sql


@pytest.fixture
def started(tmp_path):
    clusters = []

    def start(node_count):
        cluster = LocalCluster.open(tmp_path / f"of {node_count}", node_count=node_count, with_gateways=True)
        clusters.append(cluster)
        cluster.start_on_free_ports()
        note_cluster(cluster.directory)
        return cluster

    yield start
    for cluster in clusters:
        cluster.stop()


def test_twenty_queries_through_a_killed_leader_changes_of_nodes_and_a_restore(started, run_command, tmp_path):
    def run(node, *words):
        done = run_command(*map(str, words), "--node", f"{node.ip}:{node.client_port}")
        assert 0 == done.returncode, done.stdout + done.stderr

    expected = answers_of_postgres()
    cluster = started(3)
    first = cluster.nodes[0]
    for name, (rows, columns) in tables().items():
        file = tmp_path / f"{name}.parquet"
        pq.write_table(pa.table(list(map(list, zip(*rows, strict=True))), names=columns), file)
        as_points = "--prefix", "root.shop.line", "--device-column", "asset"
        run(first, "import", file, *(as_points if name == "line" else ("--table", f"shop.{name}")))
    run(first, "sql", "--dialect", "standard", "-e", ";".join(f"CREATE VIEW shop.{view}" for view in VIEWS))
    check(cluster.nodes[1], expected)

    leader = leader_of(cluster, None)
    cluster.kill(leader)
    check(next(node for node in cluster.nodes if node is not leader), expected)
    cluster.start_node(leader)

    wait_for(lambda: has_settled(cluster, 3), "the former leader is back")
    added = cluster.add_node(pg_port=free_ports(1)[0])
    wait_for(lambda: has_settled(cluster, 4), "the node has joined")
    check(added, expected)

    done = run_command("remove", address(first), "--meta", address(added))
    assert 0 == done.returncode, done.stdout + done.stderr
    assert 0 == first.process.wait(120)
    cluster.forget(first)
    check(added, expected)

    run(added, "backup", tmp_path / "backup")
    cluster.stop()
    (alone,) = started(1).nodes
    run(alone, "restore", tmp_path / "backup")
    check(alone, expected)
    run(alone, "rename", "root.shop", "root.works", "--yes")
    check(alone, expected, "works")
