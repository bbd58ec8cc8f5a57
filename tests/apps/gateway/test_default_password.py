"""The default password works only from the node's own machine.

All clients of these tests are on loopback, so the tests decide which connections count as remote.
tests/process/test_access.py has clients on other machines.
"""

import json

import pytest

from iotdb_cluster.apps.gateway import requests
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import DefaultPasswordRefused, StatusError
from iotdb_cluster.protocol.rpc import stream
from iotdb_cluster.types.identity import is_same_machine
from tests.apps.gateway.rig import ROOT, gateway
from tests.nodes.rig import one_node

REMEDY = "ALTER USER root SET PASSWORD"
SECONDS = 1_700_000_000
RECORD = {
    "devices": ["root.plant.press"],
    "timestamps": [1],
    "measurements_list": [["bar"]],
    "data_types_list": [["DOUBLE"]],
    "values_list": [[1.5]],
    "is_aligned": False,
}


@pytest.fixture
def site(tmp_path):
    with (
        one_node(tmp_path) as node,
        gateway([node.client_address]) as http,
        Session([node.client_address], dialect="current") as root,
    ):
        root.open()
        yield node, http, root


@pytest.mark.parametrize(
    ("peer", "own", "expected"),
    [
        ("127.0.0.1", "127.0.0.4", True),
        ("::1", "::1", True),
        ("::ffff:127.0.0.1", "::ffff:127.0.0.2", True),
        ("10.0.0.1", "10.0.0.1", True),
        ("10.0.0.2", "10.0.0.1", False),
        ("172.17.0.1", "127.0.0.1", False),
        ("::ffff:10.0.0.2", "::ffff:10.0.0.1", False),
        ("fe80::2%eth0", "fe80::1%eth0", False),
    ],
)
def test_which_peers_are_on_this_machine(peer, own, expected):
    assert expected == is_same_machine(peer, own)


@pytest.mark.parametrize("password", ["root", "root\0"])
def test_the_client_port_refuses_it_from_another_machine(site, monkeypatch, password):
    node, _, root = site
    root.execute("CREATE USER anna 'root'")
    monkeypatch.setattr(stream, "is_same_machine", lambda peer, own: False)
    with pytest.raises(DefaultPasswordRefused, match=REMEDY):
        Session([node.client_address], "root", password).open()
    with Session([node.client_address], "anna", "root") as anna:
        anna.open()
    root.execute(f"{REMEDY} 'chosen'")
    with Session([node.client_address], "root", "chosen") as remote:
        remote.open()
    with pytest.raises(StatusError, match="password is wrong"):
        Session([node.client_address], "root", password).open()


@pytest.mark.parametrize("remote_part", [requests, stream], ids=["the client of the gateway", "the gateway"])
def test_writers_over_http_keep_their_batches(site, monkeypatch, remote_part):
    _, http, root = site
    monkeypatch.setattr(remote_part, "is_same_machine", lambda peer, own: False)
    answers = [
        http.post("/write", "press bar=1", db="plant"),
        http.post("/api/v2/write", "press bar=1", bucket="plant"),
        http.post("/api/v3/write_lp", "press bar=1", db="plant"),
        http.post("/query", q="CREATE DATABASE plant"),
        http.post("/rest/v2/insertRecords", json.dumps(RECORD)),
        http.post("/rest/v2/nonQuery", json.dumps({"sql": "INSERT INTO root.plant.press(time, bar) VALUES (1, 1)"})),
    ]
    assert {(503, True)} == {(answer.status, REMEDY.encode() in answer.body) for answer in answers}
    assert [] == list(root.query("SHOW DATABASES"))
    assert REMEDY in str(list(root.query("SHOW REFUSED WRITES")))
    assert {"is_needed": True} == http.get("/api/login", headers={}).json


def test_a_remote_request_never_gets_the_session_of_a_local_one(site, monkeypatch):
    _, http, root = site
    query = json.dumps({"sql": "SHOW DATABASES"})

    def write(value):
        return http.post("/write", f"press bar={value} {SECONDS + value}", db="plant", precision="s").status

    # The later lines are prepared ones, which bypass the routes.
    assert [204] * 3 == [write(1), write(2), write(3)]
    assert 200 == http.post("/rest/v2/query", query).status
    with monkeypatch.context() as remote:
        remote.setattr(requests, "is_same_machine", lambda peer, own: False)
        assert 503 == write(4)
        answer = http.post("/rest/v2/query", query)
        assert (401, True) == (answer.status, REMEDY.encode() in answer.body)
    assert 204 == write(5)
    assert [1, 2, 3, 5] == [value for _, value in root.query("SELECT bar FROM root.plant.press")]
    assert {"is_needed": False} == http.get("/api/login", headers={}).json


@pytest.mark.parametrize("header", [{"X-Forwarded-For": "192.0.2.7"}, {"Forwarded": "for=192.0.2.7"}])
def test_a_request_through_a_proxy_is_not_local(site, header):
    _, http, root = site
    for name in ("X-Real-IP", "X-Forwarded-Proto", "X-Forwarded-Port", "Via", "CF-Connecting-IP", "True-Client-IP"):
        assert {"is_needed": True} == http.get("/api/login", headers={name: "anything"}).json, name

    def write(value, headers):
        line = f"press bar={value} {SECONDS + value}"
        return http.post("/write", line, headers=headers, db="plant", precision="s").status

    assert [204, 204, 204, 503] == [write(1, ROOT), write(2, ROOT), write(3, ROOT), write(4, {**ROOT, **header})]
    answer = http.post("/rest/v2/query", {"sql": "SHOW DATABASES"}, headers={**ROOT, **header})
    assert (401, True) == (answer.status, REMEDY.encode() in answer.body)
    assert {"is_needed": True} == http.get("/api/login", headers=header).json
    root.execute(f"{REMEDY} 'chosen'")
    assert 204 == write(5, {"Authorization": "Token root:chosen", **header})
