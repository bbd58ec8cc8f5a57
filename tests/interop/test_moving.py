"""The script of docs/moving.md copies a schema. One of our nodes stands in for IoTDB."""

import shlex

import pytest

from iotdb_cluster.client.session import Session
from tests.interop.current_clients import CLIENTS
from tests.nodes.rig import one_node
from tests.project.pages import PROJECT, Reader
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.process

SETUP = (
    "CREATE DATABASE root.empty",
    "CREATE DATABASE root.lab.`a-1` WITH TTL=1d",
    "CREATE TIMESERIES root.plant.total INT64",
    "CREATE TIMESERIES root.plant.press.temp(t) FLOAT TAGS(hall=north, unit='°C') ATTRIBUTES(note='it''s a, b; c')",
    "CREATE TIMESERIES root.plant.press.`a.b`(`my alias`) DOUBLE TAGS('k k'='x=y')",
    "CREATE ALIGNED TIMESERIES root.plant.hall.`oven-1`(i INT32 TAGS(hall=south), s STRING, d DATE, `1` BLOB)",
    "SET TTL TO root.plant.hall.** 30d",
    "SET TTL TO root.plant.hall.`oven-1` INF",
    "CREATE ROLE reader",
    "GRANT READ, USE_CQ ON root.** TO ROLE reader",
    "CREATE USER `anna-2` 'a better secret'",
    "GRANT ROLE reader TO `anna-2`",
    "GRANT WRITE_DATA ON root.plant.hall.`oven-1`.** TO USER `anna-2` WITH GRANT OPTION",
    "GRANT READ_DATA ON root.plant.press.temp TO USER `anna-2`",
)
LISTS = (
    "SHOW DATABASES",
    "SHOW DEVICES",
    "SHOW TIMESERIES",
    "SHOW ALL TTL",
    "LIST USER",
    "LIST USER OF ROLE reader",
    "LIST PRIVILEGES OF ROLE reader",
    "LIST PRIVILEGES OF USER `anna-2`",
)


def lists_of(node):
    with Session([node.client_address], dialect="current") as session:
        return {statement: sorted(session.query(statement), key=str) for statement in LISTS}


@pytest.mark.long
def test_the_shipped_script_carries_series_tags_ttls_and_users(tmp_path):
    (recipe,) = tagged_examples(PROJECT / "docs" / "moving.md", "schema")
    python, _ = CLIENTS["Python 2.0.12"].install()
    with one_node(tmp_path / "old") as old, one_node(tmp_path / "new") as new:
        with Session([old.client_address], dialect="current") as session:
            session.execute_batch(SETUP)

        actual = {
            "OLD_HOST 6667 root PASSWORD": "{} {} root root".format(*old.client_address),
            "NEW_HOST:6667": "{}:{}".format(*new.client_address),
            "iotdb-client/bin/python": shlex.quote(str(python)),
        }
        Reader(tmp_path, actual, {}).run(recipe)

        before = lists_of(old)
        assert 7 == len(before["SHOW TIMESERIES"])
        assert before == lists_of(new)
