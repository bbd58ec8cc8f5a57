"""Accounts work alike through every door: both client ports, REST, line protocol and the console."""

import base64
import struct
from contextlib import ExitStack

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, RowsRefused, StatusError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.plans import SetTtlPlan
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from tests.apps.backup.conftest import Server
from tests.apps.gateway.rig import gateway
from tests.client.internal import internal
from tests.nodes.current_client import DOUBLE, IDL, connected, current_session, open_session, packed
from tests.nodes.rig import CLUSTER, RPC, code, logged_in, one_node, refused, stock

pytestmark = pytest.mark.slow

PASSWORD = "a secret"
HERE, OTHER = "127.0.0.1", "127.0.0.2"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("accounts")) as started:
        yield started


@pytest.fixture(scope="module")
def http(node):
    with gateway([node.client_address], key=node.gateway_key) as started:
        yield started


@pytest.fixture(scope="module")
def root(node):
    with Session([node.client_address], dialect="current") as opened:
        yield opened


class User:
    """A new user, with a session at each door."""

    def __init__(self, node, name, stack):
        self.name = name
        self.headers = basic(name, PASSWORD)
        self.own = stack.enter_context(Session([node.client_address], name, PASSWORD, dialect="current"))
        self.plain = stack.enter_context(logged_in(node, username=name, password=PASSWORD))
        self.current = stack.enter_context(current_session(node, username=name, password=PASSWORD))

    def run_2020(self, sql):
        request = RPC.TSExecuteStatementReq(sessionId=self.plain.id, statement=sql, statementId=1, fetchSize=100)
        return self.plain.client.executeStatement(request)


@pytest.fixture
def new_user(node, root, new_name):
    with ExitStack() as stack:

        def new(*grants):
            name = f"user_{new_name()}"
            root.execute(f"CREATE USER {name} '{PASSWORD}'")
            for grant in grants:
                root.execute(f"GRANT {grant} TO USER {name}")
            return User(node, name, stack)

        yield new


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def events(logs, name, *keys):
    return [tuple(each.get(key) for key in keys) for each in logs if each["event"] == name]


def column(session, sql):
    return [row[0] for row in session.query(sql)]


# -- sessions ----------------------------------------------------------------------------------------------------------


def test_the_sessions_of_a_dropped_user_end_and_a_namesake_does_not_revive_them(http, root, new_user, database):
    user, sql = new_user(), f"SELECT v FROM root.{database}.d"
    root.insert_row(f"root.{database}.d", 1, ["v"], [1.5])
    assert 200 == http.post("/api/sql", sql, headers=user.headers).status
    root.execute(f"DROP USER {user.name}")
    root.execute(f"CREATE USER {user.name} 'another secret'")
    root.execute(f"GRANT ALL ON root.** TO USER {user.name}")
    for statement in (sql, f"ALTER USER {user.name} SET PASSWORD 'taken over'"):
        assert 601 == code(user.run_2020(statement).status)
        assert 802 == user.current.run(statement).status.code
        with pytest.raises(StatusError, match="password is wrong"):
            user.own.execute(statement)
        assert 401 == http.post("/api/sql", statement, headers=user.headers).status


def test_sessions_survive_a_new_password(root, new_user):
    user = new_user()
    user.own.execute(f"ALTER USER {user.name} SET PASSWORD 'another secret'")
    assert [user.name] == column(user.own, "SHOW CURRENT_USER")
    assert [[user.name]] == [[cell.decode() for cell in row] for row in user.current.rows("SHOW CURRENT_USER")]


# -- failed logins -----------------------------------------------------------------------------------------------------


def test_each_door_logs_and_counts_failed_logins_and_tells_nothing_about_the_user(node, http):
    responses = []
    with capture_logs() as logs:
        for name in ("root", "nobody"):
            with logged_in(node, username=name, password="wrong") as plain, connected(node) as client:
                found = [plain.answer, open_session(client, username=name, password="wrong")]
            for path in ("/write", "/rest/v2/query", "/api/sql"):
                response = http.post(path, "x", headers=basic(name, "wrong"), source=OTHER)
                found.append((response.status, response.body))
            responses.append(found)
    assert responses[0] == responses[1]
    expected = [(name, address) for name in ("root", "nobody") for address in (HERE, HERE, OTHER, OTHER, OTHER)]
    assert expected == events(logs, "login_failed", "user", "address")
    assert "wrong" not in str(logs)
    assert b'iotdb_calls_refused_total{code="600",method="openSession"' in http.get("/metrics").body


def test_only_the_gateway_of_the_node_can_name_the_address_of_a_client(node):
    with capture_logs() as logs:
        for key in ("", "another key"):
            with gateway([node.client_address], key=key) as foreign:
                assert 401 == foreign.post("/write", headers=basic("root", "wrong"), source=OTHER).status
        with stock("TSIService", node.client_address) as client:
            changed = {
                name: text.replace(OTHER, "127.0.0.3") for name, text in forwarded_for(OTHER, node.gateway_key).items()
            }
            for configuration in (changed, dict.fromkeys(changed, "ü"), forwarded_for(OTHER, "")):
                login = RPC.TSOpenSessionReq(
                    client_protocol=0, username="root", password="", configuration=configuration
                )
                assert 600 == code(client.openSession(login).status)
    assert [(HERE,)] * 5 == events(logs, "login_failed", "address")


def test_the_console_learns_without_a_failed_login_whether_it_needs_one(http, root):
    with capture_logs() as logs:
        assert {"is_needed": False} == http.get("/api/login", headers={}).json
        root.execute("ALTER USER root SET PASSWORD 'chosen'")
        try:
            assert {"is_needed": True} == http.get("/api/login", headers={}).json
        finally:
            root.execute("ALTER USER root SET PASSWORD 'root'")
    assert [] == events(logs, "login_failed")


# -- grants ------------------------------------------------------------------------------------------------------------


def writes(http, user, database, truck, field):
    """Write a point through each door. Returns the doors that accepted it; the others must lack the privilege."""
    device = f"root.{database}.truck.{truck}"
    insert, value = f"INSERT INTO {device}(timestamp, {field}) VALUES (1, 1.5)", packed(DOUBLE, 1.5)
    tablet = {"device": device, "timestamps": [1], "measurements": [field], "data_types": ["DOUBLE"], "values": [[1.5]]}
    line = f"truck,id={truck} {field}=1.5 1"
    lines = http.post("/write", line, headers=user.headers, db=database, precision="ms")
    # A user who may write elsewhere in the database gets 400, so that a collector does not repeat the batch.
    is_line_forbidden = lines.status == 400 and " lacks INSERT_TIMESERIES on " in lines.json["error"]
    codes = {
        "lines": 403 if is_line_forbidden else lines.status,
        "rest": http.post("/rest/v2/insertTablet", tablet, headers=user.headers).json["code"],
        "console": http.post("/api/sql", insert, headers=user.headers).json.get("code", 200),
        "sql": user.current.run(insert).status.code,
        "into": user.current.run(f"SELECT v INTO {device}({field}) FROM root.{database}.source").status.code,
        "record": user.current.insert(device, 1, **{field: (DOUBLE, 1.5)}).code,
        "tablet": user.current.insert_tablet(device, [field], [DOUBLE], [1], value).code,
        "sql 2020": code(user.run_2020(insert).status),
        "row 2020": code(user.plain.insert(device, 1, **{field: "1.5"})),
        "rows 2020": code(user.plain.insert_rows((device, 1, [field], ["1.5"])).statusList[0]),
        "tablet 2020": code(user.plain.insert_batch(device, [field], [DOUBLE], 1, struct.pack(">q", 1), value).status),
        "delete": user.current.delete(0, 0, f"{device}.{field}").code,
        "delete 2020": code(user.plain.delete(0, f"{device}.{field}")),
    }
    assert set(codes.values()) <= {200, 204, 403, 602, 803}, (codes, lines.body)
    return {door: number < 300 for door, number in codes.items()}


@pytest.mark.parametrize(("place", "has_all_fields"), [("t1.**", True), ("t1", True), ("t1.v", False)])
def test_a_grant_on_a_device_or_a_series_is_enough_at_every_door(http, root, new_user, database, place, has_all_fields):
    root.insert_tablet(f"root.{database}.source", ["v"], ["DOUBLE"], [1], [[1.5]])
    user = new_user(f"WRITE_DATA ON root.{database}.truck.{place}", f"READ_DATA ON root.{database}.source.v")
    for truck, field, is_granted in (("t1", "v", True), ("t1", "w", has_all_fields), ("t2", "v", False)):
        found = writes(http, user, database, truck, field)
        assert dict.fromkeys(found, is_granted) == found
    names = ["v", "w"] if has_all_fields else ["v"]
    assert [f"root.{database}.truck.t1.{name}" for name in names] == root.paths(f"root.{database}.truck")


def test_only_the_rows_with_a_value_of_another_series_are_refused(root, new_user, database):
    a, b = f"root.{database}.a", f"root.{database}.b"
    user = new_user(f"WRITE_DATA ON {a}.v, {b}.w")
    table = {"device": [a, a, b, b], "time": [1, 2, 3, 4], "v": [1, 2, None, 4], "w": [None, 2, 3, None]}
    with pytest.raises(RowsRefused) as refusal:
        user.own.insert_table(table)
    assert [1, 3] == list(refusal.value.errors)
    assert f"WRITE_DATA on [{a}.w]" in refusal.value.errors[1].message
    assert [(1, 1, None), (3, None, 3)] == list(root.query(f"SELECT a.v, b.w FROM root.{database}"))
    assert [f"{a}.v", f"{b}.w"] == sorted(root.paths(f"root.{database}"))


def test_a_user_can_only_choose_tag_keys_that_fit_a_grant(new_user, database):
    user = new_user(f"WRITE_DATA ON root.{database}.truck.ulm.t1.v")
    for path, keys in (("truck", ["id"]), ("crane", ["site", "id"])):
        with pytest.raises(StatusError, match="No permissions"):
            internal(user.own).tag_keys(f"root.{database}.{path}", keys)


def test_a_grant_with_a_wildcard_that_would_cover_nothing_is_refused(root, new_user):
    with pytest.raises(RequestError, match=r"root.\*.press.*end with .\*\*"):
        root.execute(f"GRANT READ ON root.*.press TO USER {new_user().name}")


def test_write_schema_allows_a_ttl_on_its_own_paths(root, new_user, database):
    path = f"root.{database}"
    root.insert_row(f"{path}.own.d", 10**13, ["v"], [1])
    user, writer = new_user(f"WRITE_SCHEMA ON {path}.own.**"), new_user(f"WRITE_DATA ON {path}.**")
    user.own.execute(f"SET TTL TO {path}.own.** 5000000ms")
    assert f"{path}.own.**" in column(root, "SHOW ALL TTL")
    for session, rule in ((user.own, path), (user.own, "root.**"), (writer.own, f"{path}.own.**")):
        for statement in (f"SET TTL TO {rule} 5000000ms", f"UNSET TTL TO {rule}"):
            with pytest.raises(StatusError, match="add privilege WRITE_SCHEMA"):
                session.execute(statement)
    user.own.execute(f"UNSET TTL TO {path}.own.**")
    assert f"{path}.own.**" not in column(root, "SHOW ALL TTL")


def test_the_collector_of_the_manual_writes_but_neither_reads_nor_deletes(http, root, new_user, database):
    user, path = new_user(), f"root.{database}"
    root.execute(f"GRANT USER {user.name} PRIVILEGES INSERT_TIMESERIES ON {path}")
    assert 204 == http.post("/write", "press,line=a t=1.5 1", headers=user.headers, db=database, precision="ms").status
    series = f"{path}.press.a.t"
    for sql in (
        f"DELETE FROM {series}",
        f"DELETE TIMESERIES {series}",
        f"DROP DATABASE {path}",
        f"SET TTL TO {path} 1ms",
    ):
        with pytest.raises(StatusError, match="No permissions"):
            user.own.execute(sql)
    assert 602 == code(user.plain.delete(1, series))
    assert [] == list(user.own.query(f"SELECT t FROM {path}.press.a"))
    assert [(1, 1.5)] == list(root.query(f"SELECT t FROM {path}.press.a"))


# -- the schema --------------------------------------------------------------------------------------------------------


def seen_schema(http, user, database):
    """All that the doors tell a user about the schema, as one text."""
    path, headers = f"root.{database}", user.headers
    listings = ["DATABASES", "ALL TTL", "TIMESERIES", "DEVICES", f"CHILD PATHS {path}.*", f"CHILD NODES {path}"]
    metadata = [("METADATA_IN_JSON", None), ("ALL_COLUMNS", "root")]
    found = [
        *[user.current.rows(f"SHOW {each}") for each in listings],
        user.current.rows("COUNT TIMESERIES root.** GROUP BY LEVEL=3"),
        user.run_2020("SHOW TIMESERIES"),
        user.run_2020("SELECT * FROM root"),
        *[user.plain.client.fetchMetadata(RPC.TSFetchMetadataReq(user.plain.id, *each)) for each in metadata],
        internal(user.own).tag_keys(),
        http.post("/query", headers=headers, q="SHOW TAG KEYS; SHOW DATABASES", db=database).body,
        http.post("/grafana/v1/node", ["root", "*", "*"], headers=headers).body,
        http.get("/api/search", headers=headers).body,
        http.get("/api/tree", headers=headers).body,
    ]
    return list(map(repr, found))


@pytest.fixture
def fleet(http, root, database):
    assert (
        204 == http.post("/write", "truck,plate=mine v=1\ntruck,plate=theirs v=1\ncrane,site=x v=1", db=database).status
    )
    root.execute(f"SET TTL TO root.{database} 100000000ms")
    return f"root.{database}"


@pytest.mark.parametrize("grant", ["READ_SCHEMA ON root.elsewhere.**", "MAINTAIN ON root.**"])
def test_without_read_schema_no_door_shows_a_name(node, http, new_user, database, fleet, grant):
    user = new_user(grant)
    assert [] == [each for each in seen_schema(http, user, database) if fleet[5:] + "'" in each or fleet in each]
    assert not any("truck" in each or "plate" in each for each in seen_schema(http, user, database))
    assert [0] == column(user.own, "COUNT TIMESERIES") == column(user.own, "COUNT DATABASES")
    assert internal(user.own).claim_tag_keys(fleet, (), 0).found is None
    request = RPC.TSFetchMetadataReq(user.plain.id, "COLUMN", f"{fleet}.truck.mine.v")
    assert 303 == code(user.plain.client.fetchMetadata(request).status)
    with stock("ClientExtension", node.client_address) as client:
        assert fleet not in client.report(user.plain.id).json


@pytest.mark.parametrize("privilege", ["READ_SCHEMA", "READ_DATA", "WRITE_DATA", "WRITE_SCHEMA"])
def test_a_user_sees_the_granted_series_and_the_way_to_them(http, new_user, database, fleet, privilege):
    user = new_user(f"{privilege} ON {fleet}.truck.mine.**")
    assert not any("theirs" in each or "crane" in each for each in seen_schema(http, user, database))
    assert [fleet] == column(user.own, "SHOW DATABASES")
    assert [f"{fleet}.truck.mine.v"] == column(user.own, "SHOW TIMESERIES") == user.own.paths()
    assert {f"{fleet}.truck": [("plate",)]} == internal(user.own).tag_keys()


def test_a_hidden_series_gets_the_response_of_a_missing_one(new_user, fleet):
    client, responses = new_user().current.client, []
    for truck in ("mine", "missing"):
        request = IDL.TSLastDataQueryReq(sessionId=0, paths=[f"{fleet}.truck.{truck}.v"], time=0, statementId=1)
        responses.append({**vars(client.executeLastDataQueryV2(request)), "queryId": 0})
    assert responses[0] == responses[1]


def test_read_data_includes_read_schema(new_user, fleet):
    user = new_user(f"READ_DATA ON {fleet}.**")
    assert 3 == len(column(user.own, "SHOW TIMESERIES"))
    assert 1 == len(column(user.own, f"SELECT v FROM {fleet}.truck.mine"))
    assert 200 == code(user.run_2020(f"SELECT v FROM {fleet}.truck.mine").status)


def test_a_user_without_rights_does_not_change_the_paths_of_the_lines_of_others(http, root, new_user, database, fleet):
    assert 403 == http.post("/write", "truck,plate=new v=1", headers=new_user().headers, db=database).status
    assert 204 == http.post("/write", "truck,plate=new v=1", db=database).status
    assert [f"{fleet}.truck.new.v"] == root.paths(f"{fleet}.*.new")


# -- the audit log -----------------------------------------------------------------------------------------------------


def test_changes_leave_one_line_with_user_and_address(http, root, new_user, database):
    path, name, user = f"root.{database}", f"new_{database}", new_user("ALL ON root.**")
    statements = {
        "CreateUser": f"CREATE USER {name} 'not for the log'",
        "AlterUser": f"ALTER USER {name} SET PASSWORD 'not for the log'",
        "GrantPrivileges": f"GRANT READ ON {path}.** TO USER {name}",
        "RevokePrivileges": f"REVOKE READ ON {path}.** FROM USER {name}",
        "DropUser": f"DROP USER {name}",
        "AlterDatabase": f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=1",
        "SetTtl": f"SET TTL TO {path} 1000000000000000ms",
        "UnsetTtl": f"UNSET TTL TO {path}",
        "DeleteData": f"DELETE FROM {path}.d.v",
        "DeleteTimeseries": f"DELETE TIMESERIES {path}.d.v",
        "DeleteStorageGroups": f"DROP DATABASE {path}",
    }
    with capture_logs() as logs:
        # Requests from two addresses alternate, so the gateway's pool always has a session of the other one.
        for source in (HERE, OTHER):
            root.insert_row(f"{path}.d", 1, ["v"], [1])
            for sql in statements.values():
                assert 200 == http.post("/api/sql", sql, source=source).status
                assert 200 == http.post("/api/sql", "SHOW VERSION", source="127.0.0.3").status
        root.insert_row(f"{path}.d", 1, ["v"], [1])
        user.plain.delete(1, f"{path}.d.v")
        user.current.delete(0, 1, f"{path}.d.v")
        http.post("/query", headers=user.headers, q=f"DROP DATABASE {database}", source=OTHER)
    expected = [(action, "root", source, "done") for source in (HERE, OTHER) for action in statements]
    expected += [("DeleteData", user.name, HERE, "done")] * 2 + [("DeleteStorageGroups", user.name, OTHER, "done")]
    assert expected == events(logs, "audit", "action", "user", "address", "outcome")
    assert all(database in details for (details,) in events(logs, "audit", "details"))
    assert "not for the log" not in str(logs)


def audit_lines(logs):
    return [each for each in logs if each["event"] in ("audit", "audit_continued")]


def test_a_long_statement_hides_nothing(root, database):
    root.set_storage_group(f"root.{database}")
    unknown = ", ".join(f"root.nothing{number}.*" for number in range(150))
    with capture_logs() as logs:
        root.execute(f"DROP DATABASE {unknown}, root.{database}")
    first, second = audit_lines(logs)
    assert ("audit", [f"root.{database}"], "audit_continued") == (first["event"], first["objects"], second["event"])
    assert (first["details"] + second["details"]).endswith(f"'root.nothing149.*', 'root.{database}'))")


def test_the_lines_name_each_object_that_a_pattern_has_matched(root, database):
    names = [f"doomed_{number}" for number in range(200)]
    root.insert_row(f"root.{database}.d", 1, [*names, "kept"], [1] * 201)
    for statement in ("DELETE FROM", "DELETE TIMESERIES"):
        with capture_logs() as logs:
            root.execute(f"{statement} root.{database}.d.doomed*")
        found = [path for line in audit_lines(logs) for path in line["objects"]]
        assert sorted(f"root.{database}.d.{name}" for name in names) == sorted(found)
        assert all(len(str(line)) < 4_000 for line in audit_lines(logs))


def test_a_long_statement_that_is_refused_leaves_one_short_line(new_user):
    user = new_user()
    with capture_logs() as logs:
        user.current.run("DROP DATABASE " + ", ".join(f"root.nothing{number}" for number in range(900)))
    (line,) = audit_lines(logs)
    assert ("refused", 2_000) == (line["outcome"], len(line["details"]))


def test_refused_changes_are_logged_too(new_user):
    user = new_user()
    with capture_logs() as logs:
        user.run_2020("DROP USER somebody")
        user.current.run("DROP USER somebody")
        user.plain.delete(1, "root.a.b.c")
    assert [(user.name, "refused")] * 3 == events(logs, "audit", "user", "outcome")


def test_changes_through_the_meta_port_are_logged_with_their_address(node, root, database):
    root.set_storage_group(f"root.{database}")
    with capture_logs() as logs, stock("MetaExtension", node.meta_address) as meta:
        refused(lambda: meta.setReplicas(5))
        meta.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(encode_plan(SetTtlPlan(f"root.{database}", 5))))
    expected = [("SetReplicas", None, HERE, "refused"), ("SetTtlPlan", None, HERE, "done")]
    assert expected == events(logs, "audit", "action", "user", "address", "outcome")


def test_backups_and_restores_are_logged(tmp_path):
    with one_node(tmp_path / "node") as node, capture_logs() as logs:
        server = Server(node.client_address)
        server.sql("INSERT INTO root.plant.d(time, v) VALUES (1, 1)")
        server.run("backup", tmp_path / "backup")
        server.sql("DROP DATABASE root.plant")
        server.run("restore", tmp_path / "backup")
    actions = ["CopyDatabase", "BackupMade", "DeleteStorageGroups", "RestoreBegun", "RestoreDone", "AccountsRestored"]
    assert [(action, "root", HERE) for action in actions] == events(logs, "audit", "action", "user", "address")
