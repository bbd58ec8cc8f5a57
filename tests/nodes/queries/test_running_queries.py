"""SHOW QUERIES and KILL QUERY: an administrator finds and stops the queries of all clients, on any node."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.server.query.scan import row_scan
from tests.nodes.asking import ask
from tests.nodes.current_client import FLOAT, IDL, INT32, TEXT, V0_13, CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import RunningNode, logged_in, wait_for

NO_SUCH_QUERY, WAS_KILLED = 714, 715
SELECT = "SELECT  s\n FROM root.watched.*"
DEVICES = 12


class Desk:
    """Sessions on the nodes of a cluster."""

    def __init__(self, nodes: Sequence[RunningNode], open_sessions: ExitStack) -> None:
        self.nodes = nodes
        self._open = open_sessions
        self.root = self.session(0)

    def session(self, node: int, user: str = "root", password: str = "root") -> CurrentSession:
        return self._open.enter_context(current_session(self.nodes[node], username=user, password=password))

    def new_user(self, name: str, *granted: str) -> CurrentSession:
        for statement in (f"CREATE USER {name} 'password'", *[f"GRANT {each} TO USER {name}" for each in granted]):
            assert ["ok"] == answer_of(self.root, statement)
        return self.session(1, name, "password")


@pytest.fixture
def desk(trio: Sequence[RunningNode]) -> Iterator[Desk]:
    with ExitStack() as open_sessions:
        made = Desk(trio, open_sessions)
        for device in range(DEVICES):
            values = ", ".join([f"({time}, {time})" for time in range(20)])
            assert ["ok"] == answer_of(made.root, f"INSERT INTO root.watched.d{device}(time, s) VALUES {values}")
        yield made
        assert ["ok"] == answer_of(made.root, "KILL ALL QUERIES")


def begun(session: CurrentSession, statement: str = SELECT) -> int:
    """The number of a query whose client has read only the first rows."""
    answer = session.run(statement, fetch_size=1)
    assert (200, True) == (answer.status.code, answer.moreData)
    return int(answer.queryId)


def listed(session: CurrentSession) -> dict[str, str]:
    """The identifiers of the queries that a user sees, by their statements."""
    rows = session.rows("SHOW QUERIES")
    return {row[4].decode(): row[1].decode() for row in rows if row[4] != b"SHOW QUERIES"}


def test_every_node_lists_the_queries_of_all_nodes(desk: Desk) -> None:
    begun(desk.session(1))
    for node in range(3):
        answer = desk.session(node).run("SHOW QUERY PROCESSLIST")
        assert ["QueryId", "DataNodeId", "ElapsedTime", "Statement", "User", "Address"] == list(answer.columns)
        assert [TEXT.name, INT32.name, FLOAT.name, *[TEXT.name] * 3] == list(answer.dataTypeList)
        (time, query_id, at, elapsed_s, text, *owner), itself = desk.session(node).rows("show queries")
        assert [b"root", b"127.0.0.1"] == owner
        assert (SELECT, b"show queries") == (text.decode(), itself[4])
        assert (desk.nodes[1].node.identifier, desk.nodes[node].node.identifier) == (at, itself[2])
        assert 0 <= elapsed_s and time <= itself[0]
        assert query_id.decode().endswith(f"_{at}")


def test_a_stopped_query_tells_its_client(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 7)
    clients = [desk.session(node) for node in range(3)]
    queries = [begun(client) for client in clients]
    for query in desk.root.rows("SHOW QUERIES")[:3]:
        assert ["ok"] == answer_of(desk.root, f"KILL QUERY '{query[1].decode()}'")
    assert {} == listed(desk.root)
    for client, query in zip(clients, queries, strict=True):
        status = client.fetch(query).status
        assert (WAS_KILLED, "KILL QUERY stopped this query") == (status.code, status.message)


@pytest.mark.parametrize("counted", ["s", "s + 1"])
def test_a_query_stops_when_its_client_disconnects(desk: Desk, counted: str) -> None:
    endless = f"SELECT count({counted}) FROM root.watched.d0 GROUP BY ([0, {10**18}), 1ms) HAVING count({counted}) > 1"
    with current_session(desk.nodes[0]) as leaving:
        request = IDL.TSExecuteStatementReq(sessionId=leaving.id, statement=endless, statementId=1, fetchSize=1)
        leaving.client._send("executeStatementV2", req=request)
        wait_for(lambda: endless in listed(desk.root), "the query runs")
    wait_for(lambda: endless not in listed(desk.root), "the query has stopped, before its own timeout", 30)


def test_queries_of_every_client_are_stopped_together(desk: Desk) -> None:
    with logged_in(desk.nodes[2]) as old, current_session(desk.nodes[0], configuration=V0_13) as older:
        first = ask(old, "select s from root.watched.d1", fetch_size=1)
        second = begun(older, "SELECT s FROM root.watched.d2")
        assert {"select s from root.watched.d1", "SELECT s FROM root.watched.d2"} == set(listed(desk.root))
        assert ["ok"] == answer_of(desk.root, "KILL ALL QUERIES")
        assert {} == listed(desk.root)
        assert 412 == older.fetch(second).status.code
        assert 200 == first.code


@pytest.mark.parametrize(
    ("query", "code"), [("'20250101_000000_00001_1'", NO_SUCH_QUERY), ("'x'", NO_SUCH_QUERY), ("''", 701), ("5", 700)]
)
def test_only_a_known_query_can_be_stopped(desk: Desk, query: str, code: int) -> None:
    begun(desk.root)
    assert code == desk.root.run(f"KILL QUERY {query}").status.code
    assert [SELECT] == list(listed(desk.root))


def test_users_see_and_stop_their_own_queries_unless_they_may_maintain(desk: Desk) -> None:
    reader = desk.new_user("reader", "READ_DATA ON root.watched.**")
    keeper = desk.new_user("keeper", "MAINTAIN ON root.**")
    own, other = "SELECT s FROM root.watched.d1", "SELECT s FROM root.watched.d2"
    begun(reader, own)
    query = begun(desk.root, other)
    assert {own, other} == set(listed(keeper))
    assert [own] == list(listed(reader))
    assert NO_SUCH_QUERY == reader.run(f"KILL QUERY '{listed(desk.root)[other]}'").status.code
    assert ["ok"] == answer_of(reader, "KILL ALL QUERIES")
    assert [other] == list(listed(keeper))
    assert ["ok"] == answer_of(keeper, f"KILL QUERY '{listed(keeper)[other]}'")
    assert WAS_KILLED == desk.root.fetch(query).status.code


@pytest.mark.parametrize("timeout_ms", [1, 1_000], ids=["while it waits for a leader", "while it computes"])
def test_a_timeout_is_logged_with_its_user(desk: Desk, timeout_ms: int) -> None:
    endless = f"SELECT count(s + 1) FROM root.watched.d0 GROUP BY ([0, {10**18}), 1ms) HAVING count(s + 1) > 1"
    request = IDL.TSExecuteStatementReq(sessionId=0, statement=endless, statementId=1, fetchSize=1, timeout=timeout_ms)
    with capture_logs() as events:
        response = desk.root.client.executeStatementV2(request)
    timeouts = [event for event in events if event["event"] == "query_timed_out"]
    logged = [(event["user"], event["address"], event["statement"]) for event in timeouts]
    assert [("root", "127.0.0.1", endless)] == logged, response.status.message
