"""The examples of each page work on a new node, and print what the page shows."""

import re

import pytest

from iotdb_cluster import Session
from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import sql_port
from tests.nodes.rig import one_node, wait_for
from tests.project.followers import CENTRE, COUNTS, HOUR_MS, Followers, points_below, send_once
from tests.project.pages import GUIDE, MANUAL, NODE, PROJECT, Reader, blocks_in, examples_of
from tests.project.tagged_examples import tagged_examples

ELSEWHERE = {"README.md", "deploy.md", "nodes.md"}
"""These pages start their own nodes: see tests/process/test_first_hour.py."""
PAGES = [page for page in MANUAL if page.name not in ELSEWHERE and examples_of(page)]

WITHOUT_TLS = {
    " --cacert /etc/iotdb-cluster/tls/ca.pem": "",
    '"/etc/iotdb-cluster/tls/ca.pem"': "None",
    '"ca.pem"': "None",
}
"""The guide's examples need this on a plain node. tests/process/test_plant_recipes.py runs them unchanged."""


@pytest.fixture
def node(tmp_path):
    with one_node(tmp_path, enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def reader(node, tmp_path):
    with (
        sql_port(node) as port,
        gateway([node.client_address], pg_address=("127.0.0.1", port.number)) as http,
    ):
        client, meta = (f"{host}:{port}" for host, port in (node.client_address, node.meta_address))
        actual = {
            **dict.fromkeys([NODE, "127.0.0.1:55561", "10.0.0.1:55560", "10.0.0.2:55560", "10.0.0.3:55560"], client),
            **dict.fromkeys(["http://127.0.0.1:18080", "https://10.0.0.1:18080"], http.url),
            "/var/lib/iotdb-cluster": str(node.directory),
            **WITHOUT_TLS,
        }
        environment = {"IOTDB_NODE": client, "IOTDB_META": meta, "IOTDB_CLUSTER_SECRET": node.settings.cluster_secret}
        yield Reader(tmp_path, actual, environment)


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_examples_of_a_page_work(page, reader):
    for example in examples_of(page):
        reader.run(example)


def test_no_example_of_the_guide_calls_loopback_where_its_cluster_does_not_listen():
    assert [] == [example.code for page in GUIDE for example in examples_of(page) if "127.0.0.1" in example.code]


@pytest.mark.slow
def test_the_password_of_root_is_changed_and_reset(reader):
    (change,), (reset,) = (tagged_examples(PROJECT / "docs/security.md", tag) for tag in ("root", "reset"))
    reader.run(change)
    Session(reader.actual[NODE], "root", "new password").close()
    (password,) = re.findall(r"is now (\w+)", reader.run(reset))
    Session(reader.actual[NODE], "root", password).close()


def steps_of_backups(heading):
    """The examples in one section of the page on backups."""
    section = (PROJECT / "docs/backup.md").read_text().partition(f"\n## {heading}\n")[2]
    return blocks_in(section.partition("\n## ")[0])


@pytest.mark.slow
def test_going_back_to_a_backup_discards_later_points_and_keeps_grants_queries_and_pipes(node, reader):
    (back_up,) = steps_of_backups("Make a backup")
    save_today, go_back = steps_of_backups("Go back to yesterday's backup")
    reader.run(back_up)
    with Session([node.client_address], dialect="current") as session:
        session.execute("CREATE USER collector 'a long secret'")
        session.execute("GRANT WRITE ON root.drill.** TO USER collector")
        session.insert_rows([("root.drill.press", time, ["temperature"], [99.0]) for time in (2, 48 * HOUR_MS)])
        Followers(node.client_address, "root.drill")

        reader.run(save_today)
        reader.run(go_back)
        assert [(1, 21.5)] == list(session.query("SELECT temperature FROM root.drill.press"))

        session.execute(f"DELETE FROM {COUNTS}.** WHERE time >= {24 * HOUR_MS}")
        wait_for(lambda: {("press.temperature", 0): 1} == points_below(session, COUNTS), "the query has counted again")
        session.execute("DROP PIPE IF EXISTS copy")
        assert () == send_once(node.client_address, "copy", "root.drill", CENTRE, may_adopt=True)
        assert 3 == len(points_below(session, CENTRE))
    with Session([node.client_address], "collector", "a long secret", dialect="current") as session:
        session.insert_row("root.drill.press", 3, ["temperature"], [22.0])


@pytest.mark.slow
def test_a_copy_of_a_database_has_its_points_labels_and_ttls(node, reader):
    (copy,) = steps_of_backups("Copy or rename a database")
    with Session([node.client_address], dialect="current") as session:

        def content_of(database):
            listings = (f"SHOW TIMESERIES {database}.**", f"SHOW DEVICES {database}.**")
            rows = [sorted(str(row).replace(database, "") for row in session.query(text)) for text in listings]
            return points_below(session, database), rows

        session.execute("CREATE TIMESERIES root.drill.press.temperature(heat) FLOAT TAGS(hall=north)")
        session.execute("INSERT INTO root.drill.press(time, temperature, `tool no.`) VALUES (1, 21.5, 'a')")
        session.execute("INSERT INTO root.drill(time, running) VALUES (1, true)")
        session.execute("SET TTL TO root.drill 200y")
        session.execute("SET TTL TO root.drill.press INF")
        reader.run(copy)
        assert content_of("root.drill") == content_of("root.workshop")
        assert {"root.workshop", "root.workshop.press"} <= {row[0] for row in session.query("SHOW ALL TTL")}
