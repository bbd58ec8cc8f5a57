"""IoTDB's REST interface: requests and answers as they were recorded."""

import base64
import io
import json
import socket
import weakref
from contextlib import closing
from typing import Any
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.csv
import pytest

from iotdb_cluster.apps.gateway.rest import bodies, calls, grafana
from iotdb_cluster.apps.gateway.result_formats import TooManyRows
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from tests.apps.gateway.rig import ROOT, Http, gateway
from tests.counting import calls_in, without_garbage_collection
from tests.nodes.rig import RunningNode, free_ports, wait_for

SUCCESS = {"code": 200, "message": "SUCCESS_STATUS"}

TABLET = {
    "device": "root.DB.m1",
    "timestamps": [1, 2],
    "measurements": ["t", "n", "s", "b", "f"],
    "data_types": ["DOUBLE", "INT32", "TEXT", "BOOLEAN", "FLOAT"],
    "values": [[1.5, None], [1, 2], ["a", None], [1, False], ["4.4", 2]],
    "is_aligned": False,
}


def of(database: str, body: Any) -> Any:
    return json.loads(json.dumps(body).replace("root.DB", f"root.{database}"))


@pytest.fixture
def machine(http: Http, database: str) -> str:
    """A device with two rows."""
    assert SUCCESS == http.post("/rest/v2/insertTablet", of(database, TABLET)).json
    return f"root.{database}.m1"


def test_a_default_zone_applies_to_requests_without_the_header(node, session, database):
    insert = f"INSERT INTO root.{database}.d(time, s) VALUES (1970-01-02T08:00:00, 1)"
    with gateway([node.client_address], time_zone="+08:00") as http:
        for headers in (ROOT, ROOT | {"Time-Zone": "UTC"}):
            assert 200 == http.post("/rest/v2/nonQuery", {"sql": insert}, headers=headers).status
    assert [24, 32] == [row[0] // 3_600_000 for row in session.query(f"SELECT s FROM root.{database}.d")]


def test_a_tablet_may_keep_its_types_after_a_widening(http: Http, database: str, machine: str) -> None:
    statement = f"ALTER TIMESERIES {machine}.n SET DATA TYPE DOUBLE"
    assert SUCCESS == http.post("/rest/v2/nonQuery", {"sql": statement}).json
    assert SUCCESS == http.post("/rest/v2/insertTablet", of(database, TABLET | {"timestamps": [3, 4]})).json
    answer = http.post("/rest/v2/query", {"sql": f"select n from {machine}"}).json
    assert (["DOUBLE"], [[1, 2, 1, 2]]) == (answer["data_types"], answer["values"])


@pytest.mark.parametrize("accept", ["application/json", "text/csv", "application/vnd.apache.arrow.stream"])
def test_the_warning_of_a_query_is_in_a_header(http: Http, session: Session, database: str, accept: str) -> None:
    device = f"root.{database}.电表"
    session.insert_tablet(device, ["s"], ["INT32"], [1, 2], [[620, 30]])
    warned, plain = (
        http.post("/rest/v2/query", {"sql": f"SELECT {item} FROM {device}"}, headers=ROOT | {"Accept": accept})
        for item in ("increase(s)", "s")
    )
    assert f"a restart from zero, first of {device}.s" in unquote(warned.headers["sql-warning"])
    assert b"warning" not in warned.body
    assert "sql-warning" not in plain.headers


def test_a_tablet_comes_back_by_column(http: Http, machine: str) -> None:
    answer = http.post("/rest/v2/query", {"sql": f"select t, n, s, b, f from {machine}"})
    assert (200, "application/json") == (answer.status, answer.headers["content-type"])
    assert {
        "expressions": [f"{machine}.{name}" for name in "tnsbf"],
        "column_names": None,
        "timestamps": [1, 2],
        "data_types": ["DOUBLE", "INT32", "TEXT", "BOOLEAN", "FLOAT"],
        "values": [[1.5, None], [1, 2], ["a", None], [True, False], [4.4, 2.0]],
    } == answer.json


@pytest.mark.parametrize("call", ["query", "nonQuery", "insertTablet"])
def test_the_routes_of_the_table_model_say_what_to_use_instead(http: Http, call: str) -> None:
    answer = http.post(f"/rest/table/v1/{call}", {"database": "works", "sql": "select * from press"})
    assert (404, 404) == (answer.status, answer.json["code"])
    assert answer.json["message"].startswith("the table model is not supported: write rows with tags as line protocol")


def test_version_1_has_other_names_of_fields(http: Http, session: Session, database: str) -> None:
    names = {"device": "deviceId", "data_types": "dataTypes", "is_aligned": "isAligned"}
    tablet = {names.get(name, name): value for name, value in of(database, TABLET).items()}
    assert SUCCESS == http.post("/rest/v1/insertTablet", tablet).json
    answer = http.post("/rest/v1/query", {"sql": f"select n from root.{database}.m1", "rowLimit": 5}).json
    assert {
        "expressions": [f"root.{database}.m1.n"],
        "columnNames": None,
        "timestamps": [1, 2],
        "values": [[1, 2]],
    } == answer


def test_aggregates_have_no_times_and_lists_have_column_names(http: Http, machine: str) -> None:
    counted = http.post("/rest/v2/query", {"sql": f"select count(n) from {machine}"}).json
    assert (None, [[2]]) == (counted["timestamps"], counted["values"])
    listed = http.post("/rest/v2/query", {"sql": f"show timeseries {machine}.n"}).json
    assert (None, None) == (listed["expressions"], listed["timestamps"])
    assert [f"{machine}.n"] == listed["values"][listed["column_names"].index("Timeseries")]
    nothing = http.post("/rest/v2/query", {"sql": f"select n from {machine} where time > 9"}).json
    assert ([], []) == (nothing["timestamps"], nothing["values"])


def test_the_newest_values(http: Http, machine: str) -> None:
    answer = http.post("/rest/v2/fastLastQuery", {"prefix_paths": machine.split(".")}).json
    assert answer == http.post("/rest/v2/fastLastQuery", {"prefix_paths": machine.split(".")[:2]}).json
    names, values = answer["values"][0], answer["values"][1]
    assert ("2", 2) == (values[names.index(f"{machine}.n")], answer["timestamps"][names.index(f"{machine}.n")])


@pytest.mark.parametrize("call", ["insertTablet", "insertRecords"])
def test_the_types_of_current_clients_and_alignment_are_kept(http: Http, database: str, call: str) -> None:
    device, types = f"root.{database}.d", ["BLOB", "DATE", "DATE", "STRING", "TIMESTAMP", "TEXT"]
    names, values = list("abcdef"), ["hi", 20240131, "2024-02-29", "s", 5, 12]
    body = {
        "device": device, "measurements": names, "data_types": types, "values": [[value] for value in values],
        "devices": [device], "measurements_list": [names], "data_types_list": [types], "values_list": [values],
        "timestamps": [1], "is_aligned": True,
    }  # fmt: skip
    assert SUCCESS == http.post(f"/rest/v2/{call}", body).json
    found = http.post("/rest/v2/query", {"sql": f"select {', '.join(names)} from {device}", "row_limit": 0}).json
    assert types == found["data_types"]
    assert [["0x6869"], ["2024-01-31"], ["2024-02-29"], ["s"], [5], ["12"]] == found["values"]
    assert ["true"] == http.post("/rest/v2/query", {"sql": f"show devices {device}"}).json["values"][1]


def test_a_blob_keeps_its_bytes_in_every_format(http: Http, session: Session, database: str) -> None:
    device = f"root.{database}.d"
    for sql in (
        f"create timeseries {device}.d DATE",
        f"insert into {device}(time, b, d) values (1, X'cafe00', '2024-01-31'), (2, X'', null)",
        f"insert into {device}(time, d) values (3, '2024-02-01')",
    ):
        assert SUCCESS == http.post("/rest/v2/nonQuery", {"sql": sql}).json
    session.insert_tablet(device, ["t"], ["TEXT"], [1], [[b"\xff"]])

    def query(accept: str) -> bytes:
        return http.post(
            "/rest/v2/query", {"sql": f"select b, d, t from {device}"}, headers={**ROOT, "Accept": accept}
        ).body

    columns = [["0xcafe00", "0x", None], ["2024-01-31", None, "2024-02-01"], ["\ufffd", None, None]]
    assert columns == json.loads(query("application/json"))["values"]
    assert '"0xcafe00","2024-01-31","\ufffd"' == query("text/csv").decode().splitlines()[1].partition(",")[2]
    table = pa.ipc.open_stream(query("application/vnd.apache.arrow.stream")).read_all()
    assert [b"\xca\xfe\0", b"", None] == table.column(1).to_pylist()


def test_a_menu_of_grafana_has_a_limit_on_rows(http: Http, machine: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grafana, "MENU_ROW_LIMIT", 1)
    assert 708 == http.post("/grafana/v1/variable", {"sql": f"select n from {machine}"}).json["code"]
    assert 708 == http.post("/grafana/v1/node", machine.split(".")).json["code"]


RECORDS = {
    "devices": ["root.DB.a", "root.DB.b", "root.DB.`c.d`"],
    "timestamps": [1, 1, 1],
    "measurements_list": [["t", "s", "u"], ["t", "n"], ["f", "b"]],
    "data_types_list": [["DOUBLE", "TEXT", "TEXT"], ["DOUBLE", "INT32"], ["FLOAT", "BOOLEAN"]],
    "values_list": [[1.5, "x", None], [2, 3], [4.4, 1]],
    "is_aligned": False,
}


def test_an_answer_stops_when_its_client_disconnects(node: RunningNode, session: Session, database: str) -> None:
    session.insert_row(f"root.{database}.m", 1, ["v"], [1])
    sql = f"select count(v) from root.{database}.m group by ([0, 9000000000000), 1ms)"
    with gateway([node.client_address], sessions_max_count=1) as alone:
        with closing(socket.create_connection(alone.address)) as client:
            body = json.dumps({"sql": sql})
            head = f"POST /rest/v2/query HTTP/1.1\r\nHost: x\r\nAccept: text/csv\r\nContent-Length: {len(body)}\r\n"
            client.sendall(f"{head}Authorization: {ROOT['Authorization']}\r\n\r\n{body}".encode())
            assert client.recv(100).startswith(b"HTTP/1.1 200 ")
            assert 503 == alone.post("/write", "m v=2i 2", db=database).status
        wait_for(lambda: alone.post("/write", "m v=2i 2", db=database).status == 204, "the query has ended")


def test_times_beyond_the_calendar_are_numbers_in_csv(http: Http, session: Session, database: str) -> None:
    times = [-(2**63), 0, 2**63 - 1]
    with InternalSession([session.node]) as unchecked:
        unchecked.insert_tablet(f"root.{database}.m", ["v"], ["INT32"], times, [[1, 2, 3]])
    headers = {**ROOT, "Accept": "text/csv"}
    answer = http.post("/rest/v2/query", {"sql": f"select v from root.{database}.m"}, headers=headers)
    found = [line.split(",")[0].strip('"') for line in answer.body.decode().splitlines()[1:]]
    assert [str(times[0]), "1970-01-01T00:00:00.000Z", str(times[2])] == found


def test_csv_keeps_formulas_from_a_spreadsheet_on_request(http: Http, session: Session, database: str) -> None:
    session.insert_tablet(f"root.{database}.m", ["s", "v"], ["TEXT", "INT32"], [1], [["=1+1"], [-1]])
    query, headers = {"sql": f"select s, v from root.{database}.m"}, {**ROOT, "Accept": "text/csv"}
    for path, ending in ("/rest/v2/query", ',"=1+1",-1\n'), ("/rest/v2/query?guard=true", ',"\'=1+1",-1\n'):
        assert http.post(path, query, headers=headers).body.decode().endswith(ending)


def test_records_of_many_devices_have_the_types_that_they_declare(http: Http, session: Session, database: str) -> None:
    assert SUCCESS == http.post("/rest/v2/insertRecords", of(database, RECORDS)).json
    found = session.query(f"SELECT a.t, a.s, b.t, b.n, `c.d`.f, `c.d`.b FROM root.{database}")
    assert ["DOUBLE", "TEXT", "DOUBLE", "INT32", "FLOAT", "BOOLEAN"] == [kind.name for kind in found.types]
    assert [(1, 1.5, "x", 2.0, 3, pytest.approx(4.4), True)] == list(found)


@pytest.mark.parametrize(
    ("change", "written"),
    [
        ({"devices": ["root.DB.a\n"] * 3}, []),
        ({"devices": ["root.DB.a\n", "root.DB.b", "root.DB.`c.d`"]}, ["b", "`c.d`"]),
        ({"timestamps": [1, 1, 1 << 64]}, ["a", "b"]),
        ({"data_types_list": [["DOUBLE", "TEXT", "TEXT"], ["DOUBLE", "WORD"], ["FLOAT", "BOOLEAN"]]}, ["a", "`c.d`"]),
        ({"values_list": [[1.5, "x", None], [2, 1 << 31], [4.4, 1]]}, ["a", "`c.d`"]),
        ({"values_list": [[None] * 3, [None] * 2, [None] * 2]}, []),
    ],
)
def test_a_record_that_cannot_be_written_is_refused_alone(
    http: Http, session: Session, database: str, change: dict[str, Any], written: list[str]
) -> None:
    answer = http.post("/rest/v2/insertRecords", of(database, RECORDS | change))
    assert (200, True) == (answer.status, answer.json["code"] not in (200, 305))
    devices = {path.rpartition(".")[0] for path in session.paths(f"root.{database}")}
    assert {f"root.{database}.{name}" for name in written} == devices


def test_bad_records_are_found_among_many(http: Http, session: Session, database: str) -> None:
    count = 1_000
    values = [[1 << 31 if number in (0, 500) else number] for number in range(count)]
    batch = {
        "devices": [f"root.{database}.d"] * count,
        "timestamps": list(range(count)),
        "measurements_list": [["n"]] * count,
        "data_types_list": [["INT32"]] * count,
        "values_list": values,
    }
    answer = http.post("/rest/v2/insertRecords", batch).json
    assert "2147483648" in answer["message"]
    assert [(count - 2,)] == list(session.query(f"SELECT count(n) FROM root.{database}.d"))


def test_statements(http: Http, database: str) -> None:
    created = http.post(
        "/rest/v2/nonQuery", {"sql": f"create timeseries root.{database}.d.s with datatype=INT32,encoding=RLE"}
    )
    assert SUCCESS == created.json
    again = http.post(
        "/rest/v2/nonQuery", {"sql": f"create timeseries root.{database}.d.s with datatype=INT32,encoding=RLE"}
    )
    assert (200, 503) == (again.status, again.json["code"])


@pytest.mark.parametrize(
    ("headers", "code"),
    [({}, 800), ({"Authorization": "Basic cm9vdDp3cm9uZw=="}, 801), ({"Authorization": "Basic %"}, 800)],
)
def test_requests_without_a_valid_login_are_refused(http: Http, headers: dict[str, str], code: int) -> None:
    answer = http.post("/rest/v2/query", {"sql": "show storage group"}, headers=headers)
    assert (401, code) == (answer.status, answer.json["code"])


def test_without_a_node_the_answer_is_503_so_that_clients_keep_their_data() -> None:
    with gateway([("127.0.0.1", free_ports(1)[0])], write_timeout_ms=200) as lonely:
        assert 503 == lonely.post("/rest/v2/insertTablet", TABLET).status


# -- EMQX 6.3, as recorded ---------------------------------------------------------------------------------------------

EMQX = {"Authorization": base64.b64encode(b"root:root").decode()}
"""Without the word `Basic`, and http.client sends no User-Agent either."""


def test_emqx_recognizes_a_wrong_password_by_its_name(http: Http) -> None:
    wrong = {"Authorization": base64.b64encode(b"root:wrong").decode()}
    answer = http.post("/rest/v2/insertRecords", {}, headers=wrong)
    assert (401, 801) == (answer.status, answer.json["code"])
    assert answer.json["message"].startswith("WRONG_LOGIN_PASSWORD: Authentication failed")


def test_emqx_finds_its_connector_healthy(http: Http) -> None:
    assert 200 == http.post("/rest/v2/query", {"sql": "show version"}, headers=EMQX).status
    assert SUCCESS == http.get("/ping", headers={}).json


def test_emqx_writes_a_batch_in_which_a_message_has_no_field_of_the_template(
    http: Http, session: Session, database: str
) -> None:
    batch = {
        "values_list": [[None, 2, "grün"], [None, None, None], [21.0, None, "12"]],
        "timestamps": [3, 2, 1],
        "measurements_list": [["temp", "n", "note"]] * 3,
        "is_aligned": True,
        "devices": [f"root.{database}.mqttx-1f"] * 3,
        "data_types_list": [["DOUBLE", "INT32", "TEXT"]] * 3,
    }
    assert SUCCESS == http.post("/rest/v2/insertRecords", batch, headers=EMQX).json
    found = session.query(f"SELECT temp, n, note FROM root.{database}.`mqttx-1f`")
    assert [(1, 21.0, None, "12"), (3, None, 2, "grün")] == list(found)


# -- long answers ------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def many(session: Session, new_name: Any) -> str:
    """A series with more rows than a page."""
    device = f"root.{new_name()}.d"
    times = list(range(25_000))
    session.insert_tablet(device, ["v"], ["DOUBLE"], times, [[time / 2 for time in times]])
    return device


def test_json_has_a_limit_and_the_other_forms_have_none(http: Http, many: str) -> None:
    sql = {"sql": f"select v from {many}"}
    refused = http.post("/rest/v2/query", sql)
    assert (200, 708) == (refused.status, refused.json["code"])
    assert 25_000 == len(http.post("/rest/v2/query", {**sql, "row_limit": 30_000}).json["timestamps"])

    comma = http.post("/rest/v2/query", sql, headers={**ROOT, "Accept": "text/csv"})
    assert "chunked" == comma.headers["transfer-encoding"]
    lines = comma.body.decode().splitlines()
    assert (25_001, "1970-01-01T00:00:00.003Z,1.5") == (len(lines), lines[4].replace('"', ""))

    arrow = http.post("/rest/v2/query", sql, headers={**ROOT, "Accept": "application/vnd.apache.arrow.stream"})
    table = pa.ipc.open_stream(io.BytesIO(arrow.body)).read_all()
    assert (25_000, ["Time", f"{many}.v"]) == (len(table), table.column_names)


def test_an_error_before_the_first_row_is_answered_as_usual(http: Http) -> None:
    answer = http.post("/rest/v2/query", {"sql": "select"}, headers={**ROOT, "Accept": "text/csv"})
    assert (200, 700) == (answer.status, answer.json["code"])


def test_queries_have_todays_sql(http: Http, machine: str) -> None:
    sql = {"sql": f"select t * 2 as double from {machine.rpartition('.')[0]}.** where timestamp < 2"}
    assert [[3.0]] == http.post("/rest/v2/query", sql).json["values"]


def test_the_header_sql_asks_for_the_sql_of_2020(http: Http, machine: str) -> None:
    sql = {"sql": f"select n from {machine} where time < 2 group by device"}
    assert [[machine], [1]] == http.post("/rest/v2/query", sql, headers={**ROOT, "Sql": "2020"}).json["values"]
    assert 700 == http.post("/rest/v2/query", sql).json["code"]


# -- bad input ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "body", ["", "{", "[" * 100_000, "[]", "7", '{"sql": "\ud800"}'.encode("utf-8", "surrogatepass")]
)
def test_a_body_that_is_not_a_json_object_is_refused(http: Http, body: Any) -> None:
    assert 400 == http.post("/rest/v2/query", body).status


@pytest.mark.parametrize(
    "change",
    [
        {"device": None},
        {"device": 7},
        {"timestamps": [1]},
        {"timestamps": [1, "2"]},
        {"timestamps": [1, 2**70]},
        {"measurements": ["t"]},
        {"data_types": ["DOUBLE", "INT32", "TEXT", "BOOLEAN", "JSON"]},
        {"data_types": [1, 2, 3, 4, 5]},
        {"values": [[1, 2], [1.5, 2], ["a", "b"], [1, 0], [1, 2]]},
        {"values": [[1, 2], [2**40, 2], ["a", "b"], [1, 0], [1, 2]]},
        {"values": [[1, 2], [1, 2], [[7], "b"], [1, 0], [1, 2]]},
        {"values": [[1, 2], [1, 2], ["a", "b"], [7, 0], [1, 2]]},
        {"values": [[1, 2], [1, 2], ["a", "b"], [1, 0], ["x", 2]]},
        {"values": [1, 2, 3, 4, 5]},
    ],
)
def test_an_invalid_tablet_is_refused_as_a_whole(http: Http, database: str, change: dict[str, Any]) -> None:
    answer = http.post("/rest/v2/insertTablet", {**of(database, TABLET), **change})
    assert 200 == answer.status
    assert answer.json["code"] not in (200, 305, 500), answer.json


def test_a_query_for_a_billion_rows_is_refused_and_the_next_one_is_served(http: Http, machine: str) -> None:
    sql = f"select count(n) from {machine} group by([0, 1000000000), 1ms)"
    for row_limit in (10_000, 2_000_000_000):
        answer = http.post("/rest/v2/query", {"sql": sql, "row_limit": row_limit})
        assert (200, 708) == (answer.status, answer.json["code"])
    assert [[2]] == http.post("/rest/v2/query", {"sql": f"select count(n) from {machine}"}).json["values"]


def test_a_comment_does_not_make_the_columns_of_a_listing_series(http):
    found = http.post("/rest/v2/query", {"sql": "/* all */ SHOW DATABASES"}).json
    assert (None, "Database") == (found["expressions"], found["column_names"][0])


def test_the_parser_of_a_long_body_lets_other_threads_run_and_gives_the_same_values(monkeypatch):
    text = json.dumps([1, -2.5, 1e300, 2**70, "3", None] * 100)
    calls_when_short = calls_in(lambda: bodies._parsed(text))
    monkeypatch.setattr(bodies, "_UNINTERRUPTED_MAX_CHARACTERS", 100)
    assert calls_in(lambda: bodies._parsed(text)) >= calls_when_short + 400
    assert repr(json.loads(text)) == repr(bodies._parsed(text))


def test_a_refused_result_is_freed_without_a_garbage_collection(http: Http, many: str, monkeypatch) -> None:
    pages = []

    def refuse(result, row_limit):
        page = next(result.pages()).times.copy()
        pages.append(weakref.ref(page))
        raise TooManyRows("too many")

    monkeypatch.setattr(calls, "json_columns", refuse)
    with without_garbage_collection():
        assert "too many" in http.post("/rest/v2/query", {"sql": f"select v from {many}"}).json["message"]
        assert [None] == [page() for page in pages]
