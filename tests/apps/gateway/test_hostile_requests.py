"""Requests of strangers and of broken clients: they get an answer that ends the matter, and cost little."""

import gzip
from contextlib import suppress
from typing import Any

import pytest

from iotdb_cluster.apps.gateway.requests import HttpRefused, decompressed
from iotdb_cluster.apps.gateway.sessions import Account, Sessions
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, StatusError
from iotdb_cluster.types.helpers.sizes import MIB
from tests.apps.gateway.rig import ROOT, Http
from tests.nodes.rig import RunningNode, free_ports

PACKED = {**ROOT, "Content-Encoding": "gzip"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.mark.parametrize("bad", [b"oops\r", b"oo\rps\x00\x01", b"\xff\xfe", b'm v="\xff"', b"m,h=\xff v=x"])
def test_a_bad_line_with_any_bytes_is_answered_400_and_the_others_are_written(
    http: Http, session: Session, database: str, bad: bytes
) -> None:
    """Collectors repeat a batch for ever if it is answered 500, or not at all."""
    answer = http.post("/write", b"m v=1 1\r\n" + bad + b"\nm v=2 2", db=database, precision="ms")
    assert (400, True) == (answer.status, answer.json["error"].endswith(" dropped=1"))
    assert answer.headers["x-influxdb-error"].startswith("partial write: line 2: ")
    assert [(1, 1.0), (2, 2.0)] == list(session.query(f"SELECT v FROM root.{database}.m"))


RECORD = {
    "devices": ["root.hostile.d"],
    "timestamps": [1],
    "measurements_list": [["v"]],
    "data_types_list": [["DOUBLE"]],
    "values_list": [[1.5]],
}
TABLET = {"device": "root.hostile", "timestamps": [1], "measurements": ["v"], "data_types": ["DOUBLE"], "values": [[1]]}


@pytest.mark.parametrize(
    ("call", "body"),
    [
        *[("insertRecords", {**RECORD, name: [None]}) for name in RECORD],
        *[("insertRecords", {**RECORD, name: [[None]]}) for name in ("measurements_list", "data_types_list")],
        *[("insertTablet", {**TABLET, name: [None]}) for name in TABLET],
    ],
)
def test_json_with_null_in_the_place_of_a_name_a_time_or_a_list_is_refused_for_good(
    http: Http, call: str, body: Any
) -> None:
    answer = http.post(f"/rest/v2/{call}", body)
    assert (200, 301) == (answer.status, answer.json["code"])


def test_set_time_zone_does_not_change_later_requests(http: Http, session: Session, database: str) -> None:
    change = "/rest/v2/nonQuery"
    for sql in (
        f"INSERT INTO root.{database}.d(time, v) VALUES (2020-01-01T00:00:00, 1)",
        "set TIME_ZONE = '+09:00'",
        f"INSERT INTO root.{database}.d(time, v) VALUES (2020-01-01T00:00:00, 2)",
    ):
        assert 200 == http.post(change, {"sql": sql}).json["code"], sql
    assert 1 == len(list(session.query(f"SELECT v FROM root.{database}.d")))


@pytest.mark.parametrize(
    ("path", "headers", "body"),
    [
        ("/write", {"Content-Encoding": "gzip"}, b"no gzip"),
        ("/rest/v2/query", {}, b"no JSON"),
        ("/rest/v2/nonQuery", {}, b"no JSON"),
        ("/rest/v2/fastLastQuery", {}, b"no JSON"),
        ("/grafana/v1/query/expression", {}, b"no JSON"),
        ("/grafana/v1/node", {}, b"no JSON"),
        ("/grafana/v1/variable", {}, b"no JSON"),
        ("/query", FORM, b"no statement"),
    ],
)
def test_the_body_of_a_stranger_is_neither_unpacked_nor_parsed(
    http: Http, path: str, headers: dict[str, str], body: bytes
) -> None:
    wrong = {"Authorization": "Token root:wrong"}
    assert 401 == http.post(path, body, headers={**wrong, **headers}).status
    assert 200 <= http.post(path, body, headers={**ROOT, **headers}).status <= 400


def test_many_gzip_members_do_not_each_copy_the_rest_of_the_body() -> None:
    class Body(bytes):
        copied = 0

        def __getitem__(self, place: Any) -> Any:
            part = super().__getitem__(place)
            self.copied += len(part)
            return part

    few, many = (Body(gzip.compress(b"") * count) for count in (5_000, 40_000))
    assert b"" == decompressed(few, "gzip", MIB) == decompressed(many, "gzip", MIB)
    assert len(many) <= many.copied < 12 * few.copied


def test_a_gzip_member_may_end_anywhere() -> None:
    parts = [bytes([number % 251]) * (number * 37) for number in range(200)]
    assert b"".join(parts) == decompressed(b"".join(map(gzip.compress, parts)), "gzip", MIB)
    with pytest.raises(HttpRefused, match="ends early"):
        decompressed(gzip.compress(b"a") + gzip.compress(b"b")[:12], "gzip", MIB)


def test_a_request_has_a_limited_number_of_statements(http: Http) -> None:
    assert 400 == http.post("/query", "q=" + "SHOW DATABASES;" * 100_000, headers={**ROOT, **FORM}).status


def test_a_request_has_a_limited_number_of_lines(http: Http) -> None:
    assert 413 == http.post("/write", gzip.compress(b"x\n" * 5_000_000), headers=PACKED, db="x").status


def test_an_old_password_and_a_dropped_user_stop_working_soon(node: RunningNode, session: Session) -> None:
    now_s = 0.0
    sessions = Sessions([node.client_address], 1, now_s=lambda: now_s)

    def log_in(password: str) -> None:
        with sessions.of(Account("leaver", password), 5_000) as opened:
            opened.open()

    session.execute("CREATE USER leaver 'first'")
    log_in("first")
    for change in ("ALTER USER leaver SET PASSWORD 'second'", "DROP USER leaver"):
        session.execute(change)
        now_s += 5
        with pytest.raises(StatusError, match="password is wrong"):
            log_in("first")
        if "ALTER" in change:
            log_in("second")
    with pytest.raises(StatusError, match="password is wrong"):
        log_in("second")
    sessions.close()


@pytest.mark.parametrize(("password", "is_up"), [("root", True), ("wrong", True), ("wrong", False)])
def test_the_pool_keeps_no_session_with_a_wrong_password(node: RunningNode, password: str, is_up: bool) -> None:
    """Also when no node could tell whether it is wrong."""
    sessions = Sessions([node.client_address if is_up else ("127.0.0.1", free_ports(1)[0])], 1)
    with suppress(RequestError), sessions.of(Account("root", password), 5_000 if is_up else 50) as opened:
        opened.open()
    assert (password == "root") == len(sessions)
    sessions.close()


def test_a_session_logs_in_again_where_it_was(node: RunningNode) -> None:
    """The first node may be switched off, and then each attempt there takes two seconds."""
    now_s = 0.0
    sessions = Sessions([("127.0.0.1", free_ports(1)[0]), node.client_address], 1, now_s=lambda: now_s)
    with sessions.of(Account("root", "root"), 5_000) as opened:
        opened.open()
    now_s += 31
    with sessions.of(Account("root", "root"), 5_000) as opened:
        assert node.client_address == opened.node
    sessions.close()


def test_no_request_gets_a_session_that_another_one_has_changed(http: Http, session: Session, database: str) -> None:
    session.insert_row(f"root.{database}.d", 3_600_000, ["v"], [1])
    assert 200 == http.post("/api/sql", gzip.compress(b"SET TIME_ZONE = '+01:00'"), headers=PACKED).status
    found = http.post("/api/sql", f"SELECT v FROM root.{database}.d WHERE time = 1970-01-01T01:00:00").json
    assert [3_600_000] == found["times"]


@pytest.mark.parametrize(("sql", "kept"), [("SET CONSISTENCY LEVEL weak", 0), ("SHOW VERSION", 1)])
def test_the_pool_keeps_no_session_with_another_consistency(node: RunningNode, sql: str, kept: int) -> None:
    sessions = Sessions([node.client_address], 1)
    with sessions.of(Account("root", "root"), 5_000) as opened:
        opened.execute(sql)
    assert kept == len(sessions)
    sessions.close()
