"""Apache Superset, unmodified, in front of the PostgreSQL port: tables, a chart, SQL Lab and its button Stop."""

import json
import os
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

import pytest

from iotdb_cluster.client.session import Session
from tests.apps.standard_sql.port.rig import ENDLESS, PRESS_ROWS, START_MS, sql_port, write_works
from tests.interop.current_clients import python_environment
from tests.nodes.rig import IP, one_node, wait_for

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_200)]

PACKAGES = ("apache-superset==6.1.0", "psycopg2-binary", "rich", "cachetools", "flask-caching==2.3.1")
"""Superset does not start without the last three."""
PYTHON_VERSION = "3.12"
"""The newest one that Superset supports. Its versions of pandas and PyArrow have no wheels for Python 3.14."""
LOGIN = {"username": "admin", "password": "admin"}
TIMEOUT_S = 300

CONFIGURATION = """
SECRET_KEY = "x" * 42
WTF_CSRF_ENABLED = TALISMAN_ENABLED = RATELIMIT_ENABLED = False
SQLALCHEMY_DATABASE_URI = "sqlite:///{directory}/superset.db?check_same_thread=false"
"""


class Superset:
    """The requests that Superset's own pages send."""

    def __init__(self, port, database_uri):
        self._url = f"http://{IP}:{port}"
        self._browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
        self._headers = {"Content-Type": "application/json"}
        self._browser.open(f"{self._url}/login/", urlencode(LOGIN).encode(), TIMEOUT_S).close()
        self._headers["Authorization"] = "Bearer " + self.ask("security/login", provider="db", **LOGIN)["access_token"]
        self.database = self.ask("database/", database_name="works", sqlalchemy_uri=database_uri)["id"]

    def ask(self, path, **body):
        request = Request(f"{self._url}/api/v1/{path}", json.dumps(body).encode() if body else None, self._headers)
        with self._browser.open(request, timeout=TIMEOUT_S) as response:
            return json.load(response)

    def run(self, sql, name):
        return self.ask("sqllab/execute/", database_id=self.database, client_id=name, sql=sql)


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    """As on a machine of 2 GB, a user has one place. So the endless query leaves none for the button Stop."""
    with (
        one_node(tmp_path_factory.mktemp("node")) as node,
        sql_port(node, pg_query_max_count=2, query_timeout_ms=600_000) as started,
    ):
        with Session([node.client_address], dialect="current") as session:
            write_works(session)
            session.execute("CREATE USER charts 'password'")
            session.execute("GRANT READ ON root.works.** TO USER charts")
        yield started


@pytest.fixture(scope="module")
def superset(port, tmp_path_factory):
    programs = python_environment("superset-6.1.0", *PACKAGES, python_version=PYTHON_VERSION)
    directory = tmp_path_factory.mktemp("superset")
    configuration = directory / "superset_config.py"
    configuration.write_text(CONFIGURATION.format(directory=directory))
    variables = {"HOME": str(directory), "SUPERSET_CONFIG_PATH": str(configuration), "SCARF_ANALYTICS": "false"}
    options = {"env": os.environ | variables, "cwd": directory}
    admin = "fab create-admin --username admin --password admin --firstname a --lastname a --email a@example.org"
    for command in ("db upgrade", admin, "init"):
        subprocess.run([programs / "superset", *command.split()], check=True, timeout=TIMEOUT_S, **options)
    with socket.create_server((IP, 0)) as listener:
        flags = ["--bind", f"fd://{listener.fileno()}", "--threads", "4", "--timeout", str(TIMEOUT_S)]
        server = subprocess.Popen(
            [programs / "gunicorn", *flags, "superset.app:create_app()"], pass_fds=[listener.fileno()], **options
        )
        try:
            yield Superset(listener.getsockname()[1], f"postgresql://charts:password@{IP}:{port.number}/works")
        finally:
            server.terminate()
            server.wait(TIMEOUT_S)


def hourly_means(superset):
    dataset = superset.ask("dataset/", database=superset.database, schema="works", table_name="press")["id"]
    axis = {"columnType": "BASE_AXIS", "expressionType": "SQL", "sqlExpression": "time", "label": "time"}
    mean = {"expressionType": "SIMPLE", "aggregate": "AVG", "column": {"column_name": "temperature"}, "label": "mean"}
    filters = [
        {"col": "time", "op": "TEMPORAL_RANGE", "val": "2024-03-31T00:00:00 : 2024-03-31T02:00:00"},
        {"col": "site", "op": "IN", "val": ["ulm"]},
    ]
    query = {"columns": [axis | {"timeGrain": "PT1H"}], "metrics": [mean], "filters": filters}
    chart = superset.ask("chart/data", datasource={"id": dataset, "type": "table"}, force=True, queries=[query])
    return {row["time"]: row["mean"] for row in chart["result"][0]["data"]}


def test_a_user_who_may_only_read_draws_a_chart_and_stops_a_query(superset, port):
    """This is one test, because each process that runs a test must first set up its own Superset."""
    tables = superset.ask(f"database/{superset.database}/tables/?q=(schema_name:works)")
    assert ["all_devices", "all_series", "press"] == [table["value"] for table in tables["result"]]
    assert {START_MS: 50.0, START_MS + 3_600_000: 110.0} == hourly_means(superset)

    running = "SELECT 1 FROM pg_stat_activity WHERE usename = 'charts' AND query ILIKE '%generate_series%'"
    with ThreadPoolExecutor(1) as pool, port.connect() as root:
        pool.submit(superset.run, ENDLESS, "endless")
        wait_for(lambda: root.execute(running).fetchall(), "the query runs")
        assert {"result": "OK"} == superset.ask("query/stop", client_id="endless")
        wait_for(lambda: not root.execute(running).fetchall(), "the query has ended")
    assert [{"n": PRESS_ROWS}] == superset.run("SELECT count(*) AS n FROM works.press", "count")["data"]
