"""SHOW REFUSED WRITES lists the refusals of all interfaces and nodes, to those who may see them."""

from pathlib import Path

import pytest

from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.refusal_log import FAILED_LOGINS_MAX_COUNT, RefusalLog, Writer
from iotdb_cluster.types.schema import DataType
from tests.apps.gateway.rig import Http, gateway
from tests.nodes.current_client import IDL, current_session, packed_value
from tests.nodes.rig import RunningNode, new_nodes, running, wait_for

PASSWORD = "a secret"
WAYS = ("insert", "rows", "tablet", "sql", "batch", "record", "rest")


def listed(session: Session, containing: str = "") -> list[tuple[str, str, int, str]]:
    """The user, client, requests and cause of each row, newest first."""
    rows = session.query("SHOW REFUSED WRITES")
    return [(user, client, count, cause) for _, user, client, count, _, _, cause in rows if containing in cause]


def test_each_way_to_write_is_listed_once(node: RunningNode, http: Http, session: Session, database: str) -> None:
    device, names = f"root.{database}.d", [f"by_{way}" for way in WAYS]
    session.insert_row(device, 1, names, [1.5] * len(names))
    for write in (
        lambda: session.insert_row(device, 2, ["by_insert"], ["warm"]),
        lambda: session.insert_rows([(device, time, ["by_rows"], ["warm"]) for time in (2, 3)]),
        lambda: session.insert_tablet(device, ["by_tablet"], ["TEXT"], [2], [["warm"]]),
        lambda: session.execute(f"INSERT INTO {device}(time, by_sql) VALUES (2, 'warm')"),
        lambda: session.execute_batch([f"INSERT INTO {device}(time, by_batch) VALUES (2, 'warm')"]),
    ):
        with pytest.raises(RequestError):
            write()
    with current_session(node) as current:
        values = packed_value(DataType.TEXT, b"warm")
        request = IDL.TSInsertRecordReq(0, prefixPath=device, measurements=["by_record"], values=values, timestamp=2)
        assert 200 != current.client.insertRecord(request).code
    tablet = {"device": device, "measurements": ["by_rest"], "data_types": ["TEXT"]}
    tablet |= {"timestamps": [2], "values": [["warm"]]}
    assert 200 != http.post("/rest/v2/insertTablet", tablet).json["code"]
    counts = {name: [count for _, _, count, _ in listed(session, name)] for name in names}
    assert {name: [1] for name in names} == counts, listed(session)


def test_status_learns_of_a_refused_line(node: RunningNode, http: Http, database: str) -> None:
    assert 400 == http.post("/write", "broken", db=database).status
    assert ask_cluster(node.meta_address).refused_write_age_s is not None


def test_only_inserts_count_among_the_statements_that_do_not_parse(session: Session, database: str) -> None:
    for statement in (f"INSERT {database}_insert", f"CREATE {database}_create"):
        with pytest.raises(RequestError):
            session.execute(statement)
    assert [1, 0] == [len(listed(session, f"{database}_{kind}")) for kind in ("insert", "create")]


def test_a_collector_is_listed_with_its_own_address(node: RunningNode, session: Session, database: str) -> None:
    session.execute(f"CREATE USER {database}_collector '{PASSWORD}'")
    session.execute(f"GRANT WRITE_DATA ON root.{database}.** TO USER {database}_collector")
    session.set_storage_group(f"root.{database}")
    login = {"Authorization": f"Token {database}_collector:{PASSWORD}"}
    with gateway([node.client_address], key=node.gateway_key) as http:
        assert 204 == http.post("/write", "m v=1", db=database, headers=login).status
        for body in ("m v=2\nbroken", "m v=2\nm w=3\nbroken"):
            assert 400 == http.post("/write", body, db=database, headers=login, source="127.0.0.2").status
    ((_, client, count, cause),) = [row for row in listed(session) if row[0] == f"{database}_collector"]
    assert ("127.0.0.2", 2, "line 3: ") == (client, count, cause[:8])


@pytest.mark.slow
def test_users_see_their_own_writes_on_all_nodes(tmp_path: Path) -> None:
    with running(new_nodes(tmp_path, 3)) as nodes, Session([nodes[0].client_address], dialect="current") as root:

        def log_in(user: str, at: int) -> Session:
            return Session([nodes[at].client_address], user, PASSWORD, dialect="current")

        def seen_by(user: str) -> list[str]:
            with log_in(user, 0) as session:
                return sorted(row[0] for row in listed(session))

        for user, at in (("anna", 0), ("bert", 2)):
            root.execute(f"CREATE USER {user} '{PASSWORD}'")
            with log_in(user, at) as session, pytest.raises(RequestError):
                session.insert_row("root.plant.d", 1, ["s"], [1.5])
        wait_for(lambda: len(listed(root, "root.plant.d.s")) == 2, "all nodes are asked")
        assert (["anna"], ["bert"]) == (seen_by("anna"), seen_by("bert"))
        root.execute("GRANT MAINTAIN ON root.** TO USER anna")
        assert ["anna"] == seen_by("anna")
        root.execute("GRANT READ_DATA ON root.** TO USER anna")
        assert ["anna", "bert"] == seen_by("anna")
        root.execute("DROP USER bert")
        root.execute(f"CREATE USER bert '{PASSWORD}'")
        assert [] == seen_by("bert")
        nodes[2].stop()
        assert ["anna"] == [row[0] for row in listed(root)]
        assert f":{nodes[2].meta_address[1]} are missing" in (root.warning or "")


@pytest.mark.parametrize("route", ["/write?db=", "/api/v2/write?bucket=", "/api/v3/write_lp?precision=nanosecond&db="])
def test_milliseconds_as_nanoseconds_are_refused_and_listed(http: Http, session: Session, database: str, route) -> None:
    before = sum(count for _, _, count, _ in listed(session, "set precision=ms"))
    response = http.post(route + database, b"m x=1 1700000000000")
    assert 400 == response.status
    assert "set precision=ms" in response.json["error"]
    assert before + 1 == sum(count for _, _, count, _ in listed(session, "set precision=ms"))
    assert 204 == http.post(route + database, b"m x=2 1000").status
    assert [(0, 2.0)] == [tuple(row) for row in session.query(f"SELECT x FROM root.{database}.m")]


@pytest.mark.parametrize(
    ("route", "source"),
    [("/write?db=d", "127.0.1.1"), ("/api/v2/write?bucket=d", "127.0.1.2"), ("/rest/v2/insertRecords", "127.0.1.3")],
)
def test_a_write_that_fails_at_the_login_is_listed_without_secrets(node, session, database, route, source) -> None:
    user = f"{database}_collector"
    session.execute(f"CREATE USER {user} '{PASSWORD}'")
    with gateway([node.client_address], key=node.gateway_key) as http:
        for token in (f"{user}:outdated", f"{user}:outdated", "swapped-secret:name", "token-of-influxdb"):
            headers = {"Authorization": f"Token {token}"}
            assert 401 == http.post(route, "m v=1", headers=headers, source=source).status
        assert 401 == http.post("/rest/v2/query", {"sql": "SHOW DATABASES"}, headers=headers, source=source).status
    found = [(name, count, cause.split(":")[0]) for name, client, count, cause in listed(session) if client == source]
    assert [
        ("", 1, "the request has no login"),
        ("", 1, "the login failed, because there is no such user"),
        (user, 2, "the login failed, because the password is wrong"),
    ] == sorted(found, key=lambda row: (row[0], len(row[2])))
    assert not [
        row for row in listed(session) for secret in ("outdated", "swapped", "of-influxdb") if secret in str(row)
    ]
    assert ask_cluster(node.meta_address).refused_write_age_s is not None
    with Session([node.client_address], user, PASSWORD) as own:
        assert [] == listed(own)


def test_failed_logins_from_many_addresses_leave_room_for_other_refusals() -> None:
    log = RefusalLog()
    log.add(Writer("anna", b"1"), "10.0.0.1", ["wrong type"], 0)
    for number in range(600):
        log.add(Writer.unproven(""), f"10.1.{number // 256}.{number % 256}", ["no login"], 1)
    assert ["anna", *[""] * FAILED_LOGINS_MAX_COUNT] == [entry.user for entry in log.entries(None)]


def test_only_a_user_who_may_write_nowhere_in_the_database_gets_403(
    http: Http, session: Session, database: str
) -> None:
    user = f"{database}_collector"
    session.execute(f"CREATE USER {user} '{PASSWORD}'")
    session.execute(f"GRANT USER {user} PRIVILEGES INSERT_TIMESERIES ON root.{database}.press")
    login = {"Authorization": f"Token {user}:{PASSWORD}"}

    def write(body: str, db: str = database) -> int:
        return http.post("/write", body, db=db, headers=login).status

    assert [204, 400, 400] == [write("press,line=a v=1"), write("oven v=1"), write("oven,line=a v=1")]
    assert [403, 403] == [write("press v=1", "other"), write("press v=1\nbroken", "other")]
    assert [204, 403, 403] == [write(""), write("", "other"), write("\n", "other")]
    assert 400 == write("press,machine=b v=1")
    grant = f"GRANT USER {user} PRIVILEGES INSERT_TIMESERIES ON root.{database}.`press,machine`"
    assert 1 == len(listed(session, grant))
