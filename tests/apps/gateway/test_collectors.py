"""Collectors lose no data: the status of an answer decides whether they drop a batch or send it again."""

import base64
import gzip
import resource
import socket
from contextlib import ExitStack, closing
from typing import Any

import pytest

from iotdb_cluster.apps.gateway.names import path_of, sql_path
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import stored_path
from tests.apps.gateway.rig import ROOT, Http, gateway
from tests.client.internal import internal
from tests.client.rig import client_ports, lost
from tests.nodes.rig import RunningNode, free_ports


def rows(session: Session, database: str, what: str) -> list[tuple[object, ...]]:
    return list(session.query(f"SELECT {what} FROM root.{database}"))


def test_tag_values_are_nodes_of_the_device_and_fields_are_series(http: Http, session: Session, database: str) -> None:
    line = 'cpu,host=web1,core=0 usage=21.5,hits=7i,up=t,note="it\'s \\"fine\\"" 1600000000000000000'
    assert 204 == http.post("/write", line, db=database).status
    found = session.query(f"SELECT usage, hits, up, note FROM root.{database}.cpu.0.web1")
    assert [(1_600_000_000_000, 21.5, 7, True, 'it\'s "fine"')] == list(found)


def test_version_2_of_the_write_call_stores_the_same(http: Http, session: Session, database: str) -> None:
    token = {"Authorization": "Token root:root"}
    written = http.post("/api/v2/write", "m v=1 5", headers=token, org="o", bucket=f"{database}/autogen", precision="s")
    assert 204 == written.status
    assert [(5_000, 1.0)] == rows(session, database, "m.v")


def test_version_3_of_the_write_call_stores_the_same(http: Http, session: Session, database: str) -> None:
    """As Telegraf and InfluxDB 3's Python client send it. Telegraf names no precision."""
    token = {"Authorization": "Bearer root:root"}
    for line, parameters in (
        ("m v=1 1700000000000000000", {"no_sync": "false"}),
        ("m v=2 1700000001", {"precision": "auto"}),
        ("m v=3 1700000002000", {"precision": "millisecond", "accept_partial": "true"}),
    ):
        assert 204 == http.post("/api/v3/write_lp", line, headers=token, db=database, **parameters).status
    assert [(1_700_000_000_000, 1.0), (1_700_000_001_000, 2.0), (1_700_000_002_000, 3.0)] == (
        rows(session, database, "m.v")
    )


def test_a_state_of_home_assistant_comes_back_with_its_texts(http: Http, session: Session, database: str) -> None:
    """As 2024.3 sent them: an empty request to see whether it may write, then states below their unit."""
    assert 204 == http.post("/write", "\n", db=database).status
    states = (
        '°C,domain=sensor,entity_id=kitchen battery=84.0,device_class_str="temperature",note=16.0,'
        'note_str="it\'s \\"fine\\", grün 16",value=21.6 1797903736114167000\n'
        'state,domain=sensor,entity_id=door state="closed",value=0.0 1797903736114305000\n'
    )
    assert 204 == http.post("/write", states, db=database).status
    found = session.query(f"SELECT value, note_str FROM root.{database}.`°C`.sensor.kitchen")
    assert [(1_797_903_736_114, 21.6, 'it\'s "fine", grün 16')] == list(found)
    found = session.query(f"SELECT value, state FROM root.{database}.state.sensor.door")
    assert [(1_797_903_736_114, 0.0, "closed")] == list(found)


@pytest.mark.parametrize(
    ("headers", "parameters"),
    [
        (ROOT, {}),
        ({"Authorization": base64.b64encode(b"root:root").decode()}, {}),
        ({"Authorization": "Token root:root"}, {}),
        ({"Authorization": "Bearer root:root"}, {}),
        ({}, {"u": "root", "p": "root"}),
    ],
)
def test_every_form_of_login_is_accepted(
    http: Http, database: str, headers: dict[str, str], parameters: dict[str, str]
) -> None:
    assert 204 == http.post("/write", "m v=1", headers=headers, db=database, **parameters).status


def test_a_password_beyond_ascii_is_accepted_in_both_encodings(http: Http, session: Session) -> None:
    """Go's clients send UTF-8, Python's `requests` sends Latin-1."""
    session.execute("CREATE USER anna 'voilà'")
    for encoding in ("utf-8", "latin-1"):
        login = "anna:voilà".encode(encoding)
        for header in (f"Token {login.decode('latin-1')}", f"Basic {base64.b64encode(login).decode()}"):
            assert 200 == http.get("/query", headers={"Authorization": header}, q="SHOW DATABASES").status, header


@pytest.mark.parametrize(
    "headers", [{}, *({"Authorization": login} for login in ("Token root:wrong", "Basic ???", "Basic ü"))]
)
def test_a_request_without_login_writes_nothing(http: Http, headers: dict[str, str]) -> None:
    assert 401 == http.post("/write", "m v=1", headers=headers, db="nobodys").status


def test_a_wrong_password_is_refused_before_the_lines_are_parsed(http: Http) -> None:
    wrong = {"Authorization": "Token root:wrong"}
    assert 401 == http.post("/write", "oops", headers=wrong, db="x").status
    assert 401 == http.post("/rest/v2/insertTablet", {}, headers=wrong).status


def test_a_user_writes_only_where_permitted(http: Http, session: Session, database: str) -> None:
    session.execute("CREATE USER collector 'secret'")
    session.execute(f"GRANT USER collector PRIVILEGES 'INSERT_TIMESERIES' ON root.{database}.m")
    collector = {"Authorization": "Token collector:secret"}
    answer = http.post("/write", "m,h=a v=1 1\nn,h=a v=1 1\nn v=1 1", headers=collector, db=database, precision="ms")
    assert (400, True) == (answer.status, answer.json["error"].endswith(" dropped=2"))
    assert [f"root.{database}.m.a.v"] == session.paths(f"root.{database}")
    assert 403 == http.post("/write", "n,h=a v=1 1", headers=collector, db="other").status
    assert 403 == http.post("/write", "n v=1 1", headers=collector, db="other").status


def test_compressed_and_chunked_bodies(http: Http, session: Session, database: str) -> None:
    packed = gzip.compress(b"m v=1 1\n") + gzip.compress(b"m v=2 2\n")
    headers = {**ROOT, "Content-Encoding": "gzip"}
    assert 204 == http.post("/write", packed, headers=headers, db=database, precision="ms").status
    with closing(socket.create_connection(http.address)) as client:
        head = f"POST /write?db={database}&u=root&p=root&precision=ms HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
        client.sendall(f"{head}Transfer-Encoding: chunked\r\n\r\n3\r\nm v\r\n4\r\n=3 3\r\n0\r\n\r\n".encode())
        assert b" 204 " in client.makefile("rb").readline()
    assert [(1, 1.0), (2, 2.0), (3, 3.0)] == rows(session, database, "m.v")


def test_an_integer_for_a_double_series_is_converted(http: Http, session: Session, database: str) -> None:
    for line in ("m v=1.5 1", "m v=2i 2"):
        assert 204 == http.post("/write", line, db=database, precision="ms").status
    assert [(1, 1.5), (2, 2.0)] == rows(session, database, "m.v")


def test_numbers_are_converted_to_the_smaller_type_of_an_existing_series(
    http: Http, session: Session, database: str
) -> None:
    for name, data_type in (("f", "FLOAT"), ("i", "INT32"), ("b", "BOOLEAN")):
        session.create_timeseries(f"root.{database}.m.{name}", data_type)
    lines = f"m f=2.5,i=3i,g=1 1\nm f=4i 2\nm i={2**40}i 3\nm b=1i 4"
    answer = http.post("/write", lines, db=database, precision="ms")
    assert (400, True) == (answer.status, answer.json["error"].endswith(" dropped=1"))
    assert "line 3: " in answer.json["error"]
    assert [(1, 2.5, 3, 1.0, None), (2, 4.0, None, None, None), (4, None, None, None, True)] == rows(
        session, database, "m.f, m.i, m.g, m.b"
    )


def test_only_lines_that_can_never_be_written_are_dropped_and_named(
    http: Http, session: Session, database: str
) -> None:
    assert 204 == http.post("/write", 'm s="text" 1', db=database, precision="ms").status
    answer = http.post("/write", "m v=1 1\noops\nm s=2 2\nm v=3 3", db=database, precision="ms")
    assert 400 == answer.status
    assert answer.json["error"].startswith("partial write: line 2: 'oops': ")
    assert "unable to parse" in answer.json["error"], "or the client for Java repeats the batch without end"
    assert "line 3: " in answer.json["error"]
    assert answer.json["error"].endswith(" dropped=2")
    assert [(1, 1.0), (3, 3.0)] == rows(session, database, "m.v")


@pytest.mark.parametrize(("path", "status"), [("/write", 400), ("/api/v2/write", 202), ("/api/v3/write_lp", 202)])
@pytest.mark.parametrize("agent", ["Telegraf/1.37.2 Go/1.25", "telegraf"])
def test_a_partial_write_succeeds_only_for_the_outputs_of_telegraf_that_would_stall(
    http: Http, session: Session, database: str, path: str, status: int, agent: str
) -> None:
    target, lines = {"db": database, "bucket": database, "precision": "ms"}, f"m v=1 1\n{database}"
    answer = http.post(path, lines, headers=ROOT | {"User-Agent": agent}, **target)
    assert (status, [(1, 1.0)]) == (answer.status, rows(session, database, "m.v"))
    assert database in str(list(session.query("SHOW REFUSED WRITES")))
    assert 400 == http.post(path, lines, **target).status


def test_a_partial_write_has_the_words_of_influxdb_3_on_its_route(http: Http, database: str) -> None:
    answer = http.post("/api/v3/write_lp", "m v=1 1\noops", db=database, precision="ms")
    assert answer.json["error"].startswith("partial write of line protocol occurred: line 2: ")
    assert [2] == [line["line_number"] for line in answer.json["data"]]


def test_lines_with_other_tag_keys_are_other_series(http: Http, session: Session, database: str) -> None:
    lines = "m,host=a v=1 1\nm,zone=a v=2 1\nm,host=a,zone=b v=3 1\nm v=4 1"
    assert 204 == http.post("/write", lines, db=database, precision="ms").status
    found = session.query(f"SELECT ** FROM root.{database}")
    assert [f"root.{database}.{path}.v" for path in ("`m,zone`.a", "m.a.b", "m.a", "m")] == sorted(found.columns)
    ((_, *values),) = found
    assert [1.0, 2.0, 3.0, 4.0] == sorted(values)


def test_show_tag_keys_lists_them_and_they_are_not_series(http: Http, session: Session, database: str) -> None:
    for lines in ("m,host=a v=1 1\nm,host=a,zone=b v=3 1\nn,site=a v=1 1", "m,zone=a v=2 1"):
        assert 204 == http.post("/write", lines, db=database, precision="ms").status
    assert {f"root.{database}.m": [("host",), ("host", "zone")], f"root.{database}.n": [("site",)]} == (
        internal(session).tag_keys(f"root.{database}")
    )
    keys = {"name": "m", "columns": ["tagKey"], "values": [["host"], ["zone"]]}
    for statement in ("SHOW TAG KEYS FROM m", f'show tag keys on "{database}" from "m"'):
        assert [keys] == http.get("/query", db=database, q=statement).json["results"][0]["series"]
    assert 2 == len(http.get("/query", db=database, q="SHOW TAG KEYS").json["results"][0]["series"])
    assert 4 == len(session.paths(f"root.{database}"))
    session.execute(f"DELETE STORAGE GROUP root.{database}")
    assert {} == internal(session).tag_keys(f"root.{database}")


def test_after_drop_database_other_tag_keys_can_own_the_plain_path(http: Http, session: Session, database: str) -> None:
    for key in ("host", "zone"):
        assert 204 == http.post("/write", f"m,{key}=a v=1 1", db=database).status
        assert {f"root.{database}.m": [(key,)]} == internal(session).tag_keys(f"root.{database}")
        assert {"results": [{"statement_id": 0}]} == http.post("/query", q=f"DROP DATABASE {database}").json


def test_another_gateway_gives_the_same_tags_the_same_path(
    http: Http, node: RunningNode, session: Session, database: str
) -> None:
    assert 204 == http.post("/write", "m,zone=a v=1 1\nm,host=a v=2 1", db=database, precision="ms").status
    with gateway([node.client_address]) as other:
        assert 204 == other.post("/write", "m,host=a v=3 1\nm,zone=a v=4 1", db=database, precision="ms").status
    ((_, *values),) = session.query(f"SELECT ** FROM root.{database}")
    assert {3.0, 4.0} == {value for value in values if value is not None}


def test_without_a_node_the_answer_is_503_so_that_the_batch_is_sent_again() -> None:
    with gateway([("127.0.0.1", free_ports(1)[0])], write_timeout_ms=200) as lonely:
        answer = lonely.post("/write", "m v=1", db="x")
        assert 503 == answer.status
        assert "retry-after" not in answer.headers, "it would make InfluxDB's clients give up early"


def test_a_write_whose_answer_is_lost_is_repeated_by_nobody_but_the_collector() -> None:
    """Another client may have written a newer value in between, and the collector knows whether that matters."""
    with client_ports(2) as (ports, servers), gateway([server.address for server in servers]) as between:
        ports[0].answers = [lost]
        tablet = {"timestamps": [1], "measurements": ["v"], "data_types": ["DOUBLE"], "values": [[1]]}
        assert 503 == between.post("/rest/v2/insertTablet", {"device": "root.a.d", **tablet}).status
        assert [["insertBlocks"], []] == [[method for method, _ in port.calls] for port in ports]


def test_clients_are_not_told_to_repeat_a_statement_whose_answer_is_lost() -> None:
    with client_ports(1) as (ports, servers), gateway([servers[0].address]) as between:
        ports[0].answers = [lost]
        answer = between.post("/rest/v2/nonQuery", {"sql": "INSERT INTO root.a.d(v) VALUES (1)"})
        assert (200, 720, 1) == (answer.status, answer.json["code"], len(ports[0].calls))


def test_a_gateway_falls_back_to_the_next_node(node: RunningNode, session: Session, database: str) -> None:
    with gateway([("127.0.0.1", free_ports(1)[0]), node.client_address]) as careful:
        assert 204 == careful.post("/write", "m v=1 1", db=database, precision="ms").status
    assert [(1, 1.0)] == rows(session, database, "m.v")


def test_calls_that_clients_send_before_their_first_write(http: Http, database: str) -> None:
    influx = {"User-Agent": "InfluxDBClient"}
    assert (204, "1.8.10") == ((pong := http.get("/ping", headers=influx)).status, pong.headers["x-influxdb-version"])
    assert 204 == http.ask("HEAD", "/ping", b"", influx, {}).status
    assert {"version": "1.8.10"} == http.get("/ping", headers=influx, verbose="true").json
    assert [204, 204] == [http.get("/ping", headers=influx, verbose=no).status for no in ("0", "false")]
    created = http.post("/query", f'q=CREATE+DATABASE+"{database}"', headers=FORM)
    assert {"results": [{"statement_id": 0}]} == created.json
    assert {"results": [{"statement_id": 0}]} == http.get(
        "/query", q=f"CREATE DATABASE {database} WITH REPLICATION 1"
    ).json
    ((series,),) = [result["series"] for result in http.get("/query", q="show databases").json["results"]]
    assert ("databases", ["name"]) == (series["name"], series["columns"])
    assert [database] in series["values"]
    assert {"results": [{"statement_id": 0}]} == http.post("/query", q=f"drop database {database}").json
    assert [1] == http.get("/settings", headers={}).json["config"]["line.proto.support.versions"]


def test_creating_a_database_looks_only_for_its_own_path(http: Http, session: Session, new_name: Any) -> None:
    """A list of all databases for each statement would take quadratic time, and has names from deeper levels."""
    name = new_name()
    session.set_storage_group(path_of(new_name(), name))
    assert {"results": [{"statement_id": 0}]} == http.post("/query", q=f"CREATE DATABASE {name}").json
    assert 1 == len(list(session.query(f"SHOW DATABASES {path_of(name)}")))


FORM = {**ROOT, "Content-Type": "application/x-www-form-urlencoded"}


@pytest.mark.parametrize(
    "name",
    ["value", "motor-current", "temperature (°C)", "a.b", "*", "it's", 'say "x"', "`", "time", "1", "😀", "root"],
)
def test_every_name_comes_back_exactly_as_written(http: Http, session: Session, new_name: Any, name: str) -> None:
    measurement = f"{new_name()} {name}"
    escaped = name.replace(" ", "\\ ")
    line = f"{measurement.replace(' ', chr(92) + ' ')},{escaped}={escaped} {escaped}=1 1"
    written = http.post("/write", line, db=measurement, precision="ms")
    assert 204 == written.status, written.body
    (path,) = session.paths(path_of(measurement))
    assert path_of(measurement, measurement, name, name) == stored_path(path)
    assert [(1, 1.0)] == list(session.query(f"SELECT {quoted(name)} FROM {sql_path(measurement, measurement, name)}"))
    assert [measurement] in http.get("/query", q="SHOW DATABASES").json["results"][0]["series"][0]["values"]


# -- bad input ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"no gzip", 400),
        (gzip.compress(b"m v=1")[:-9], 400),
        (gzip.compress(bytes(100 * MIB)), 413),
        (b"", 204),
    ],
    ids=["no gzip", "cut off", "bomb", "empty"],
)
def test_invalid_gzip_and_gzip_bombs_are_refused(http: Http, body: bytes, status: int) -> None:
    assert status == http.post("/write", body, headers={**ROOT, "Content-Encoding": "gzip"}, db="x").status


def test_bodies_that_are_too_large_are_refused_before_they_are_read(node: RunningNode) -> None:
    with gateway([node.client_address], body_max_bytes=1_000) as small:
        assert 413 == small.post("/write", b"m v=1\n" * 1_000, db="x").status


def test_decompressed_bytes_count_towards_the_limit_on_all_bodies(node: RunningNode, database: str) -> None:
    headers = {**ROOT, "Content-Encoding": "gzip"}
    with gateway([node.client_address], bodies_max_bytes=1_000) as small:
        bodies = [gzip.compress(b"m v=1\n" * lines) for lines in (1_000, 100, 100)]
        assert [503, 204, 204] == [small.post("/write", body, headers=headers, db=database).status for body in bodies]


def test_a_stalled_client_is_disconnected_and_others_are_served(node: RunningNode, database: str) -> None:
    with gateway([node.client_address], head_timeout_s=1, body_timeout_s=1) as quick:
        with closing(socket.create_connection(quick.address)) as silent:
            assert b"" == silent.recv(100)
        with closing(socket.create_connection(quick.address, timeout=30)) as halting:
            halting.sendall(b"POST /write?db=x HTTP/1.1\r\nHo")
            assert b"" == halting.recv(100)
        with closing(socket.create_connection(quick.address)) as slow:
            slow.sendall(b"POST /write?db=x HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nm")
            assert slow.recv(100).startswith(b"HTTP/1.1 503 ")
        with closing(socket.create_connection(quick.address)) as endless:
            endless.sendall(b"GET / HTTP/1.1\r\n" + b"X: " + b"a" * 100_000)
            assert endless.recv(100).startswith(b"HTTP/1.1 400 ")
        assert 204 == quick.post("/write", "m v=1", db=database).status


@pytest.mark.parametrize("name", ["a" * 10_000, "a\x00b"])
def test_names_that_no_path_can_hold_are_refused_by_line(http: Http, database: str, name: str) -> None:
    answer = http.post("/write", f"m,host={name} v=1 1\nm,host=b v=2 1", db=database)
    assert (400, True) == (answer.status, answer.json["error"].endswith(" dropped=1"))


def test_a_line_with_ten_thousand_tags(http: Http, database: str) -> None:
    tags = ",".join(f"t{number}=1" for number in range(10_000))
    assert 400 == http.post("/write", f"m,{tags} v=1", db=database).status
    answer = http.post("/write", f"m,{tags} v=1\nm,host=b v=1", db=database)
    assert (400, True) == (answer.status, answer.json["error"].endswith(" dropped=1"))


@pytest.mark.slow
@pytest.mark.may_skip
def test_five_thousand_idle_connections_leave_room_for_the_next_request(node: RunningNode, database: str) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 12_000:
        pytest.skip(f"this system allows a process {hard} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (12_000, hard))
    try:
        with ExitStack() as opened, gateway([node.client_address]) as busy:
            for _ in range(5_000):
                opened.enter_context(socket.create_connection(busy.address))
            assert 204 == busy.post("/write", "m v=1", db=database).status
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_a_flux_query_is_told_what_to_use(http: Http) -> None:
    response = http.post("/api/v2/query?org=works", {"query": 'from(bucket: "works")'})
    assert (400, "invalid") == (response.status, response.json["code"])
    assert "no Flux: query it in SQL" in response.json["message"]


def test_a_thrift_client_at_this_port_hears_that_it_is_http(http: Http) -> None:
    with pytest.raises(RequestError, match="speaks HTTP"), Session([http.address], timeout_ms=500):
        pass


def test_show_tag_keys_lists_the_keys_of_the_series_that_exist(http: Http, session: Session, database: str) -> None:
    def listed(statement: str = "SHOW TAG KEYS") -> dict[str, list[str]]:
        series = http.get("/query", db=database, q=statement).json["results"][0]["series"]
        return {each["name"]: [key for (key,) in each["values"]] for each in series}

    assert {} == listed()
    for line in ("m,a=x v=1 1", "m,b=x v=2 1", "my\\ n,c=x v=3 1", "plain v=4 1"):
        assert 204 == http.post("/write", line, db=database, precision="ms").status
    assert {"m": ["a", "b"], "my n": ["c"]} == listed()
    assert {"m": ["a", "b"]} == listed("SHOW TAG KEYS FROM m")
    session.execute(f"DELETE TIMESERIES root.{database}.m.**, root.{database}.`my n`.**")
    assert {"m": ["b"]} == listed()
