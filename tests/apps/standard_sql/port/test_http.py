"""The gateway's routes for standard SQL."""

import base64
import json
from datetime import UTC, datetime
from http.client import HTTPConnection, IncompleteRead
from io import BytesIO

import pandas as pd
import pyarrow as pa
import pytest
from structlog.testing import capture_logs

from iotdb_cluster.apps.gateway import standard_sql
from iotdb_cluster.apps.gateway.result_formats import ARROW, CSV
from tests.apps.gateway.rig import ROOT, gateway
from tests.apps.standard_sql.port.rig import ENDLESS, PRESS_COLUMNS, PRESS_ROWS
from tests.nodes.rig import IP, wait_for

ROUTE = "/api/standard_sql"
FIRST_ROW = "SELECT * FROM works.press WHERE site = 'ulm' ORDER BY time LIMIT 1"


@pytest.fixture(scope="module")
def http(node, port):
    with gateway([node.client_address], key=node.gateway_key, pg_address=(IP, port.number)) as started:
        yield started


def login(text):
    return {"Authorization": "Basic " + base64.b64encode(text.encode()).decode()}


@pytest.mark.parametrize("accept", ["application/json", CSV])
def test_a_plan_in_json_is_a_string(http, accept):
    body = {"sql": "EXPLAIN (FORMAT JSON) SELECT * FROM works.press"}
    response = http.post(ROUTE, body, headers=ROOT | {"Accept": accept})
    assert (200, True) == (response.status, b"Foreign Scan" in response.body)


def test_json_has_the_columns_and_rounds_nothing(http):
    sql = "SELECT time, $1::bigint AS big, 'NaN'::real AS nan, 1.50 AS exact, NULL::text AS gap"
    body = {"sql": f"{sql} FROM press WHERE site = $2 ORDER BY 1", "parameters": [2**60, "ulm"], "row_limit": 1}
    assert {
        "names": ["time", "big", "nan", "exact", "gap"],
        "types": ["timestamp with time zone", "bigint", "real", "numeric", "text"],
        "columns": [["2024-03-31T01:00:00+01:00"], [str(2**60)], ["NaN"], ["1.50"], [None]],
        "is_cut": True,
    } == http.post(ROUTE, body, headers=ROOT | {"Time-Zone": "Europe/Berlin"}, database="works").json


def test_a_json_number_stays_a_number(http):
    sql = "SELECT count(*), max(temperature * $2), $3 FROM works.press WHERE strokes < $1"
    assert [[14], [13.25], [True]] == http.post(ROUTE, {"sql": sql, "parameters": [6.4, 0.5, True]}).json["columns"]
    assert "22P02" == http.post(ROUTE, {"sql": sql, "parameters": ["6.4", 0.5, True]}).json["sqlstate"]


def test_a_result_that_fills_the_limit_is_not_cut(http):
    found = http.post(ROUTE, {"sql": "SELECT strokes FROM press", "row_limit": PRESS_ROWS}).json
    assert (PRESS_ROWS, False) == (len(found["columns"][0]), found["is_cut"])


@pytest.mark.parametrize(("value", "value_bytes"), [("false", 6), ("repeat(chr(1), 10)", 63), ("'äöü'", 9)])
def test_json_keeps_its_limit_whatever_a_value_takes_in_arrow(http, monkeypatch, value, value_bytes):
    monkeypatch.setattr(standard_sql, "JSON_MAX_BYTES", 200_000)
    sql, most = f"SELECT {value} FROM generate_series(1, 100000)", 200_000 // value_bytes
    found = http.post(ROUTE, {"sql": sql, "row_limit": most}).json
    assert (most, True) == (len(found["columns"][0]), found["is_cut"])
    for row_limit in (most + 1, 10**30):
        response = http.post(ROUTE, {"sql": sql, "row_limit": row_limit})
        assert (400, True) == (response.status, "more than 200000 bytes" in response.json["message"])


@pytest.mark.parametrize("no_limit", [{}, {"row_limit": 0}])
def test_a_long_result_is_refused_unless_the_request_has_a_limit(http, no_limit):
    sql = "SELECT * FROM generate_series(1, 10001)"
    response = http.post(ROUTE, {"sql": sql, **no_limit})
    assert (400, True) == (response.status, "more than 10000 rows" in response.json["message"])
    for body, count in (({"sql": f"{sql} LIMIT 10000"}, 10_000), ({"sql": sql, "row_limit": 20_000}, 10_001)):
        found = http.post(ROUTE, body).json
        assert (count, False) == (len(found["columns"][0]), found["is_cut"])
    assert 10_002 == len(http.post(ROUTE, {"sql": sql}, headers=ROOT | {"Accept": CSV}).body.splitlines())


def test_a_row_that_alone_is_too_large_for_json_is_refused(http, monkeypatch):
    monkeypatch.setattr(standard_sql, "JSON_MAX_BYTES", 100)
    response = http.post(ROUTE, {"sql": "SELECT repeat('a', 100)"})
    assert (400, True) == (response.status, CSV in response.json["message"])


def test_csv_and_arrow(http):
    lines = http.post(ROUTE, {"sql": FIRST_ROW}, headers=ROOT | {"Accept": CSV}).body.decode().splitlines()
    assert [
        '"' + '","'.join(PRESS_COLUMNS) + '"',
        '"2024-03-31T00:00:00+00:00","ulm",true,0,20.5,"root.works.press.ulm"',
    ] == lines
    table = pa.ipc.open_stream(http.post(ROUTE, {"sql": FIRST_ROW}, headers=ROOT | {"Accept": ARROW}).body).read_all()
    assert [datetime(2024, 3, 31, tzinfo=UTC), "ulm", True, 0, 20.5, "root.works.press.ulm"] == list(
        table.to_pylist()[0].values()
    )


@pytest.mark.parametrize(
    ("kind", "read"),
    [(ARROW, lambda file: pa.ipc.open_stream(file).read_all()), (CSV, pd.read_csv)],
    ids=["Arrow", "CSV"],
)
def test_an_error_in_the_middle_of_a_stream_cuts_it_off_and_leaves_a_file_that_says_why(http, kind, read):
    sql = "SELECT 1 / (1000000 - n) FROM generate_series(1, 1000000) AS n"
    with pytest.raises(IncompleteRead) as cut:
        http.post(ROUTE, {"sql": sql}, headers=ROOT | {"Accept": kind})
    assert cut.value.partial.endswith(b'\n"ERROR: this result is incomplete: division by zero\n')
    with pytest.raises((OSError, ValueError)):
        read(BytesIO(cut.value.partial))


@pytest.mark.parametrize(
    ("body", "status", "state"),
    [
        ({"sql": "SELECT 1 / 0"}, 400, "22012"),
        ({"sql": "DELETE FROM press"}, 400, "25006"),
        ({"sql": "SELECT $1"}, 400, "08P01"),
        ({"sql": "SELECT $1", "parameters": [[1]]}, 400, None),
        ({}, 400, None),
    ],
)
def test_errors_come_before_a_stream_begins(http, body, status, state):
    response = http.post(ROUTE, body, headers=ROOT | {"Accept": CSV})
    assert (status, state) == (response.status, response.json["sqlstate"])


def test_the_node_sees_the_address_of_the_gateways_client(http):
    with capture_logs() as logs:
        assert 401 == http.post(ROUTE, {"sql": "SELECT 1"}, headers=login("anna:wrong"), source="127.0.0.4").status
    assert ["127.0.0.4"] == [line["address"] for line in logs if line["event"] == "login_failed"]


@pytest.mark.parametrize("zone", ["+05:30", "GMT+05:30", "Asia/Kolkata"])
def test_an_offset_in_the_header_counts_to_the_east_as_in_rest(http, zone):
    body = {"sql": "SELECT timestamptz '2024-03-04 10:00' = timestamptz '2024-03-04 04:30Z'"}
    assert [[True]] == http.post(ROUTE, body, headers=ROOT | {"Time-Zone": zone}).json["columns"]


@pytest.mark.parametrize("zone", ["+25:00", "Mars/Olympus"])
def test_a_wrong_zone_in_the_header_is_named(http, zone):
    answer = http.post(ROUTE, {"sql": "SELECT 1"}, headers=ROOT | {"Time-Zone": zone})
    assert (400, True) == (answer.status, zone in str(answer.json))


def test_the_tables_of_a_user(http):
    found = http.get(f"{ROUTE}/tables", headers=login("anna:a secret")).json["tables"]
    columns = [
        {"name": "time", "type": "timestamp with time zone"},
        {"name": "pH", "type": "real"},
        {"name": "device", "type": "text"},
    ]
    assert {"schema": "lab", "name": "Probe", "columns": columns} == found[0]
    assert ["Probe", "all_devices", "all_series"] == [table["name"] for table in found]


def test_a_query_ends_with_its_http_client(http, port):
    connection = HTTPConnection(*http.address)
    connection.request("POST", ROUTE, json.dumps({"sql": ENDLESS}), ROOT)
    wait_for(lambda: port.running_count, "the query runs")
    connection.close()
    wait_for(lambda: not port.running_count, "the query ends", timeout_s=30)


def test_a_gateway_without_the_port_says_so(node):
    with gateway([node.client_address]) as http:
        response = http.post(ROUTE, {"sql": "SELECT 1"})
    assert (501, True) == (response.status, "pg_port" in response.json["message"])
