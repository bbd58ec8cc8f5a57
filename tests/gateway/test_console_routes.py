"""The routes that the console's pages use, without a browser."""

import json
import math
import re
import tempfile
import threading
from http.client import HTTPConnection
from pathlib import Path

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.gateway.console import imports, uploads
from iotdb_cluster.import_export.importer.importer import Progress
from tests.gateway.rig import ROOT, Http, gateway
from tests.nodes.rig import RunningNode, wait_for


def names(found) -> list[str]:
    return [".".join(row["names"][2:]) for row in found["rows"]]


def test_the_page_may_load_nothing_from_elsewhere(http: Http) -> None:
    page = http.get("/", headers={})
    assert (200, "text/html; charset=utf-8") == (page.status, page.headers["content-type"])
    assert "default-src 'self'" in page.headers["content-security-policy"]
    assert "http" not in re.sub(r"<!doctype html>", "", page.body.decode())
    assert 404 == http.get("/../settings.py", headers={}).status


@pytest.mark.parametrize(
    "route",
    [
        "GET /api/cluster",
        "GET /api/tree",
        "GET /api/search",
        "POST /api/sql",
        "POST /api/uploads",
        "PUT /api/uploads/1",
        "DELETE /api/uploads/1",
        "POST /api/uploads/1/import",
    ],
)
def test_every_route_needs_a_login(http: Http, route: str) -> None:
    for headers in ({}, {"Authorization": "Token root:wrong"}):
        assert 401 == http.ask(*route.split(), b"", headers, {}).status


def test_children_come_in_pages_in_natural_order_with_series_last(http: Http, session: Session, database: str) -> None:
    path = f"root.{database}"
    session.insert_rows([(f"{path}.meter{at}", 1, ["a", "b"], [1.5, 2.5]) for at in range(120)])
    session.insert_row(path, 1, ["`a.b`"], [1.5])
    first, second = (http.get("/api/tree", parent=path, offset=offset).json for offset in ("0", "100"))
    assert [*(f"meter{at}" for at in range(120)), "a.b"] == names(first) + names(second)
    assert {"names": ["root", database, "meter0"], "is_series": False, "count": 2} == first["rows"][0]
    assert (121, True) == (first["total"], second["rows"][-1]["is_series"])
    assert 11 == http.get("/api/tree", parent=path, prefix="METER11").json["total"]
    assert 400 == http.get("/api/tree", parent=path, offset="-1").status


def test_an_empty_database_is_in_the_tree(http: Http, session: Session, database: str) -> None:
    session.execute(f"CREATE DATABASE root.{database}.`hall 1`")
    assert ["hall 1"] == names(http.get("/api/tree", parent=f"root.{database}").json)
    assert {"rows": [], "total": 0} == http.get("/api/tree", parent=f"root.{database}.`hall 1`").json


def test_a_search_finds_every_word_in_any_case(http: Http, session: Session, database: str) -> None:
    for device in ("press-10", "press-9", "oven"):
        session.insert_row(f"root.{database}.`{device}`", 1, ["Öl", "room"], [1.5, 2.5])

    def search(text: str) -> list[str]:
        return names(http.get("/api/search", text=f"root.{database}. {text}").json)

    assert ["press-9.Öl", "press-10.Öl"] == search("öl PRESS")
    assert ["press-9.room"] == search("`press-9`.r") == search("9.r oo")
    assert [] == search("oven press")


def test_a_large_result_is_cut_and_says_so(http: Http, session: Session, database: str) -> None:
    session.insert_tablet(f"root.{database}.d", ["s"], ["INT32"], [1, 2, 3], [[4, 5, 6]])
    cut, whole = (http.post("/api/sql", f"SELECT s FROM root.{database}.d", limit=limit).json for limit in "23")
    assert ([1, 2], [[4, 5]], True) == (cut["times"], cut["columns"], cut["is_cut"])
    assert ([[4, 5, 6]], False) == (whole["columns"], whole["is_cut"])


def test_values_that_json_would_change_are_strings(http: Http, session: Session, database: str) -> None:
    device = f"root.{database}.d"
    session.insert_tablet(device, ["i", "f"], ["INT64", "DOUBLE"], [1, 2], [[2**53 + 1, 7], [math.nan, -math.inf]])
    assert {} == http.post("/api/sql", f"CREATE TIMESERIES {device}.b BLOB").json
    http.post("/api/sql", f"INSERT INTO {device}(time, b) VALUES (1, X'ff00')")
    found = http.post("/api/sql", f"SELECT i, f, b FROM {device}").json
    assert ["INT64", "DOUBLE", "BLOB"] == found["types"]
    assert [["9007199254740993", 7], ["NaN", "-Infinity"], ["0xff00", None]] == found["columns"]


def test_the_dialect_is_the_current_one_unless_the_request_names_another(
    http: Http, session: Session, database: str
) -> None:
    session.insert_row(f"root.{database}.hall.d", 1, ["s"], [1.5])
    sql = f"SELECT * FROM root.{database}"
    assert [] == http.post("/api/sql", sql).json["columns"]
    assert [[1.5]] == http.post("/api/sql", sql, headers={**ROOT, "Sql": "2020"}).json["columns"]


# -- uploads

CSV = b"time,level\n2024-03-04T08:00:00Z,1.5\n2024-03-04T08:00:01Z,2.5\n"


def reserve(http: Http, size: int) -> str:
    return "/api/uploads/" + http.post("/api/uploads", name="tank.csv", size=str(size)).json["id"]


def put(http: Http, path: str, piece: bytes, offset: int, headers=ROOT) -> int:
    return http.ask("PUT", path, piece, headers, {"offset": str(offset)}).status


def outcome(http: Http, path: str, options, **parameters: str):
    return json.loads(http.post(f"{path}/import", options, **parameters).body.splitlines()[-1])


def test_a_file_arrives_in_pieces_and_only_a_whole_one_is_read(http: Http, session: Session, database: str) -> None:
    path, options = reserve(http, len(CSV)), {"prefix": f"root.{database}.tank"}
    assert [200, 200, 409, 409] == [
        put(http, path, *piece) for piece in ((CSV[:20], 0), (CSV[:20], 0), (CSV[30:], 30), (CSV, 20))
    ]
    assert 409 == http.post(f"{path}/import", options).status
    assert 200 == put(http, path, CSV[20:], 20)
    assert "no option 'colour'" in outcome(http, path, {"colour": "red"})["error"]
    (layout,) = outcome(http, path, options, dry_run="true")["layouts"]
    assert ("tank.csv", 2, []) == (layout["file"], layout["rows"], session.paths(f"root.{database}"))
    assert 2 == outcome(http, path, options)["result"]["points"]
    assert [1.5, 2.5] == [level for _, level in session.query(f"SELECT level FROM root.{database}.tank")]


def test_an_upload_belongs_to_its_user_who_needs_the_privilege_to_write(
    http: Http, session: Session, database: str
) -> None:
    session.execute(f"CREATE USER {database}_dora 'a secret'")
    dora = {"Authorization": f"Token {database}_dora:a secret"}
    assert 404 == put(http, reserve(http, len(CSV)), CSV, 0, dora)
    own = "/api/uploads/" + http.post("/api/uploads", headers=dora, size=str(len(CSV))).json["id"]
    put(http, own, CSV, 0, dora)
    assert f"{database}_dora lacks" in outcome(http, own, {"prefix": f"root.{database}.d"}, headers=dora)["error"]


def test_uploads_are_bounded_and_leave_no_files(
    node: RunningNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with gateway([node.client_address], uploads_max_bytes=100) as http:
        assert "run iotdb-cluster import" in http.post("/api/uploads", size="101").json["message"]
        first = reserve(http, 60)
        assert 503 == http.post("/api/uploads", size="60").status
        monkeypatch.setattr(uploads, "IDLE_S", -1)
        second = reserve(http, 60)
        assert (404, 1) == (put(http, first, b"x", 0), len(list(tmp_path.iterdir())))
        http.ask("DELETE", second, b"", ROOT, {})
        assert [] == list(tmp_path.iterdir())


def test_an_import_reports_progress_and_stops_when_its_client_leaves(
    http: Http, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    stopped = threading.Event()

    def endless_load(job, session, *, on_progress, **_) -> None:
        try:
            wait_for(lambda: on_progress(Progress(1, 2, 3, 4)), "the import is stopped")
        except imports.CancelledError:
            stopped.set()
            raise

    monkeypatch.setattr(imports, "load", endless_load)
    path = reserve(http, len(CSV))
    put(http, path, CSV, 0)
    connection = HTTPConnection(*http.address, timeout=60)
    connection.request("POST", f"{path}/import", json.dumps({"prefix": f"root.{database}.d"}), ROOT)
    with connection.getresponse() as lines:
        assert 4 == next(event for event in map(json.loads, lines) if event["step"] == "writing")["points"]
    connection.close()
    assert stopped.wait(60)
