"""The routes that the console's pages use, without a browser."""

import math
import re

import pytest

from iotdb_cluster.client.session import Session
from tests.apps.gateway.rig import ROOT, Http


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
        "POST /api/sql/split",
        "POST /api/sql/download",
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


def test_a_search_takes_any_punctuation_for_any_other(http: Http, session: Session, database: str) -> None:
    session.insert_row(f"root.{database}.hall3.m17", 1, ["TI_4711", "temp"], [1.5, 2.5])
    session.insert_row(f"root.{database}.hall4.m17", 1, ["TI_47", "temp"], [1.5, 2.5])

    def search(text: str) -> list[str]:
        return names(http.get("/api/search", text=f"root.{database}. {text}").json)

    assert ["hall3.m17.TI_4711"] == search("TI-4711") == search("ti 4711")
    assert ["hall3.m17.temp", "hall3.m17.TI_4711"] == search("hall3/m17")
    assert ["hall3.m17.temp"] == search("hall3*temp")
    assert [] == search("TI-711")


def test_a_search_finds_aliases_tags_and_attributes(http: Http, session: Session, database: str) -> None:
    device = f"root.{database}.plc"
    session.insert_row(device, 1, ["TT101", "TT102"], [1.5, 2.5])
    labels = """ALIAS=`inlet 1` TAGS(hall='north') ATTRIBUTES(description='Öl in the 2" pipe')"""
    assert {} == http.post("/api/sql", f"ALTER TIMESERIES {device}.TT101 UPSERT {labels}").json

    def search(text: str) -> dict[str, list[str]]:
        rows = http.get("/api/search", text=f"{device} {text}").json["rows"]
        return {row["names"][-1]: row["labels"] for row in rows}

    assert {"TT101": ["inlet 1"]} == search("INLET")
    assert {"TT101": ["north", 'Öl in the 2" pipe']} == search('öl 2" north tt1')
    assert {"TT101": [], "TT102": []} == search("tt1")
    assert {"TT101": ["hall=north"]} == search("hall=north") == search('Hall = "north"')
    assert {} == search("floor=north")
    assert ["TT101"] == list(search('"the pipe"')) == list(search("north, inlet")) == list(search("north,inlet"))
    assert {"TT101": ["hall=north"]} == search("hall") == search("hall north")
    assert {} == search("inlet tt102")


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_the_search_spells_names_like_the_tree(http: Http, session: Session, database: str, dialect: str) -> None:
    device = f"root.{database}.d"
    odd = ["`a.b`", "`a``b`", "`12`", "`time`", "`a b`", '`"q"`', "a-b", "z"]
    session.insert_row(device, 1, odd, [1.5] * len(odd))
    found = http.get("/api/search", text=device, headers={**ROOT, "Sql": dialect}).json
    assert sorted(names(http.get("/api/tree", parent=device).json)) == sorted(names(found))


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
    assert f"try root.{database}.**" in http.post("/api/sql", sql).body.decode()
    assert [] == http.post("/api/sql", sql, skip_missing="true").json["columns"]
    assert [[1.5]] == http.post("/api/sql", sql, headers={**ROOT, "Sql": "2020"}).json["columns"]


@pytest.mark.parametrize(
    ("dialect", "text", "expected"),
    [
        ("current", "-- a; b\nSELECT `x;y` FROM root;; SHOW 'a;b' /* ; */;", ["SELECT `x;y` FROM root", "SHOW 'a;b'"]),
        ("2020", "SHOW VERSION; SHOW 'a;b'", ["SHOW VERSION", "SHOW 'a;b'"]),
        ("standard", 'SELECT $$;$$ AS ";"; /* /* ; */ ; */ SELECT 2', ['SELECT $$;$$ AS ";"', "SELECT 2"]),
    ],
)
def test_a_script_is_split_by_the_rules_of_its_dialect(
    http: Http, dialect: str, text: str, expected: list[str]
) -> None:
    statements = http.post("/api/sql/split", text, dialect=dialect).json["statements"]
    assert expected == [statement["sql"] for statement in statements]


@pytest.mark.parametrize(
    ("text", "only_reads", "has_password"),
    [
        ("/* all */ SELECT* FROM root.a WHERE s = 'poured into the tank'", True, False),
        ("SELECT user, password FROM root.a WHERE user = 'anna'", True, False),
        ("SELECT user FROM root.a WHERE state = 'unfinished", False, False),
        ("EXPLAIN SELECT s INTO root.b(s) FROM root.a", True, False),
        ("SELECT s INTO root.b(s) FROM root.a", False, False),
        ("CREATE TIMESERIES root.a.user TEXT TAGS(kind='login')", False, False),
        ("CREATE USER anna 'secret'", False, True),
        ("SET PASSWORD 'secret'", False, True),
        ("CRATE USER anna 'secret'", False, True),
        ("SELECT s FROM root.a\nALTER USER anna SET PASSWORD 'secret'", False, True),
        ("-- ALTER USER anna SET PASSWORD 'secret'\nLIST USER", True, True),
    ],
)
def test_the_parser_tells_what_only_reads_and_what_has_a_password(http, text, only_reads, has_password):
    script = http.post("/api/sql/split", text).json
    assert ([only_reads], has_password) == (
        [each["only_reads"] for each in script["statements"]],
        script["has_password"],
    )


def test_standard_sql_that_changes_something_never_runs_from_a_link(http):
    text = "SELECT 'drop table'; CREATE VIEW v AS SELECT 1; /* /* */ SELECT */ Drop Table t"
    statements = http.post("/api/sql/split", text, dialect="standard").json["statements"]
    traits = [(each["only_reads"], bool(each["confirm"])) for each in statements]
    assert [(True, False), (False, False), (False, True)] == traits


def test_a_download_of_a_missing_series_fails_even_if_the_request_would_skip_it(http, session, database):
    session.insert_row(f"root.{database}.d", 1, ["s"], [1.5])
    response = http.post("/api/sql/download", f"SELECT s, gone FROM root.{database}.d", skip_missing="true")
    assert "gone" in response.json["message"]


def test_a_script_that_cannot_be_split_is_refused(http: Http) -> None:
    assert "at most 1,000 statements" in http.post("/api/sql/split", "FLUSH;" * 1_001).json["message"]
    assert "unterminated string" in http.post("/api/sql/split", "SELECT ';", dialect="standard").json["message"]
    assert 400 == http.post("/api/sql/split", "FLUSH", dialect="oracle").status
