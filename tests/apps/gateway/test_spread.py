"""Every door of the gateway and of our tools makes spread databases, and `status` and `add` advise on the others."""

import io
import json

import numpy as np
import pyarrow as pa
import pytest
from rich.console import Console
from typer.testing import CliRunner

from iotdb_cluster.cli import main
from iotdb_cluster.cli.status_tables import show_status
from iotdb_cluster.client import dbapi
from iotdb_cluster.client.admin.calls import ask_current_report
from iotdb_cluster.client.admin.changes.joining import JoinWatch
from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.session import Session
from tests.apps.gateway.rig import gateway
from tests.nodes.rig import CALM, logged_in, new_nodes, running, wait_for, wait_until_settled
from tests.project.followers import Followers

pytestmark = pytest.mark.slow

DEVICES = range(30)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with running(new_nodes(tmp_path_factory.mktemp("spread"), 2, replica_num=1, **CALM)) as started:
        wait_until_settled(started)
        yield started


@pytest.fixture(scope="module")
def http(nodes):
    with gateway([node.client_address for node in nodes]) as started:
        yield started


@pytest.fixture(scope="module")
def session(nodes):
    with Session([nodes[1].client_address], dialect="current") as opened:
        yield opened


def groups_of(nodes, path):
    return len(ask_current_report(nodes[0].meta_address).databases[path].region_bytes)


def values_of(session, path):
    return sorted(row[-1] for row in session.query(f"SELECT v FROM {path}.** ALIGN BY DEVICE"))


def test_line_protocol_with_tags(nodes, http, session):
    assert 200 == http.post("/query", q="CREATE DATABASE made").status
    for name in ("made", "implied"):
        lines = "".join(f"cpu,host=h{each},hall={'ab'[each % 2]} v={each} 1000000\n" for each in DEVICES)
        assert 204 == http.post("/write", lines.encode(), db=name).status
        assert (2, list(DEVICES)) == (groups_of(nodes, f"root.{name}"), values_of(session, f"root.{name}"))
        assert 15 == len(list(session.query(f"SHOW TIMESERIES root.{name}.** WHERE TAGS(hall)='a'")))
        sums = session.query(f"SELECT sum(v) FROM root.{name}.** GROUP BY TAGS(hall)")
        assert [("a", 210), ("b", 225)] == sorted(sums)


def test_rest(nodes, http, session):
    body = {
        "devices": [f"root.rest.d{each}" for each in DEVICES], "timestamps": [1] * 30, "is_aligned": False,
        "measurements_list": [["v"]] * 30, "data_types_list": [["INT32"]] * 30, "values_list": [[n] for n in DEVICES],
    }  # fmt: skip
    assert 200 == http.post("/rest/v2/insertRecords", body).json["code"]
    assert (2, list(DEVICES)) == (groups_of(nodes, "root.rest"), values_of(session, "root.rest"))
    assert [[30]] == http.post("/rest/v2/query", {"sql": "SELECT count(v) FROM root.rest.* GROUP BY LEVEL=1"}).json[
        "values"
    ]


def test_import_and_dbapi(nodes, session, tmp_path):
    file, address = tmp_path / "rows.csv", "{}:{}".format(*nodes[0].client_address)
    file.write_text("Time,Device,v\n" + "".join(f"2024-03-05T08:00:00Z,root.imported.d{n},{n}\n" for n in DEVICES))
    done = CliRunner().invoke(main.app, ["import", str(file), "--node", address])
    assert 0 == done.exit_code, done.output
    assert (2, list(DEVICES)) == (groups_of(nodes, "root.imported"), values_of(session, "root.imported"))
    with dbapi.connect(address) as connection:
        connection.cursor().execute("INSERT INTO root.dbapi.d(time, v) VALUES (1, 1)")
    assert 2 == groups_of(nodes, "root.dbapi")


def shown_status(nodes):
    console, status = Console(file=io.StringIO(), width=80), ask_cluster(nodes[0].meta_address)
    show_status(status, console, nodes[0].meta_address)
    return console.file.getvalue()


@pytest.mark.long
def test_the_advice_for_a_large_database_of_a_plain_client_evens_the_nodes_out(nodes, http, session):
    path, random = "root.`plant-1`", np.random.default_rng(1)
    with logged_in(nodes[0]) as plain:
        plain.set_storage_group(path)
    assert "ALTER" not in shown_status(nodes)
    for each in DEVICES:
        session.insert_tablet(f"{path}.d{each}", pa.table({"time": range(10_000), "v": random.random(10_000)}))
    session.execute("FLUSH")
    advice = wait_for(lambda: nodes[0].report().databases["root.plant-1"].advice, "a node gives advice")
    statement = advice[advice.index("ALTER") :]
    said = []
    JoinWatch(nodes[0].meta_address, lambda: None, said.append).wait(10)
    assert statement in said[-1]
    assert statement in shown_status(nodes)
    assert statement in json.dumps(http.get("/api/cluster").json["cluster"]["databases"])

    followers = Followers(nodes[1].client_address, path)
    session.execute(f"DELETE FROM {path}.** WHERE time >= 0 AND time < 10")
    session.insert_rows([(f"{path}.d{each}", 10 + each, ["v"], [2.5]) for each in DEVICES])
    assert "clients of IoTDB 0.10" in http.post("/rest/v2/nonQuery", {"sql": statement}).json["message"]
    wait_for(lambda: not ask_current_report(nodes[0].meta_address).change, "the database is spread")
    status = ask_cluster(nodes[0].meta_address)
    assert [0.5, 0.5] == pytest.approx([node.share for node in status.nodes], abs=0.1)
    assert all("root.plant-1" in node.storage_groups for node in status.nodes)
    assert "ALTER" not in shown_status(nodes)
    followers.check()
