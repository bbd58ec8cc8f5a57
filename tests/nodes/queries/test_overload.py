"""A node with too much work lets heavy statements wait, or refuses them without effect. Other requests go on."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from unittest.mock import patch

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, Overloaded, RemoteError, RequestError
from iotdb_cluster.server.query import context
from iotdb_cluster.server.query.scan import whole_devices
from iotdb_cluster.server.requests.into import select_into
from iotdb_cluster.server.requests.statements import heavy_statements
from iotdb_cluster.system.budgets import admission, statement_cost
from iotdb_cluster.system.budgets.fair_semaphore import FairSemaphore
from iotdb_cluster.system.budgets.frame_budget import Share
from tests.nodes.current_client import DOUBLE, IDL, V1, current_session
from tests.nodes.rig import one_node, wait_for

SELECT = "SELECT s FROM root.busy.d"
ENDLESS = f"SELECT count(s) FROM root.busy.d GROUP BY ([0, {10**18}), 1ms) HAVING count(s) > 1"
ROWS = 20
OPEN_MAX_COUNT = 5
IMPATIENT = {**V1, "wait_max_ms": "10"}
TRY_AGAIN = 606


def insert_of(device, rows):
    return f"INSERT INTO root.busy.{device}(time, s) VALUES " + ", ".join(f"({at}, 1.5)" for at in range(rows))


def session_at(node, **options):
    return Session([node.client_address], dialect="current", **options)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    limits = {"query_running_max_count": 1, "request_memory_limit_mb": 1, "query_open_max_count": OPEN_MAX_COUNT}
    with one_node(tmp_path_factory.mktemp("busy"), **limits) as started:
        with session_at(started) as session:
            session.execute(insert_of("d", ROWS))
        yield started


@pytest.fixture
def root(node):
    with session_at(node) as session:
        yield session


@pytest.fixture
def all_heavy(monkeypatch):
    monkeypatch.setattr(admission, "LIGHT_CPU_S", 0.0)


@contextmanager
def occupied(node):
    """Other work has the only permit and all memory for large requests."""
    permit = node.admission.client_permits.take("other", lambda: False)
    share = Share()
    assert node.admission.budget.try_grow(share, 1 << 30)
    try:
        yield
    finally:
        node.admission.client_permits.free(permit)
        node.admission.budget.release(share)


def send(session, statement):
    request = IDL.TSExecuteStatementReq(sessionId=session.id, statement=statement, statementId=1, fetchSize=100)
    session.client._send("executeStatementV2", req=request)


def test_a_heavy_query_waits_for_its_turn(node, root, all_heavy):
    with ThreadPoolExecutor(1) as pool, occupied(node):
        rows = pool.submit(lambda: list(root.query(SELECT)))
        wait_for(lambda: node.admission.waiting_count, "the query waits")
    assert ROWS == len(rows.result())


def test_a_light_query_does_not_wait_unless_it_was_heavy_the_last_time(node, monkeypatch):
    monkeypatch.setattr(admission, "LIGHT_CPU_S", 60.0)
    monkeypatch.setattr(heavy_statements, "REMEMBERED_CPU_S", 0.0)
    query = f"{SELECT} LIMIT 3"
    with current_session(node, configuration=IMPATIENT) as client:
        with occupied(node):
            assert [200, TRY_AGAIN] == [client.run(query).status.code for _ in range(2)]
        monkeypatch.setattr(heavy_statements, "REMEMBERED_CPU_S", 60.0)
        client.rows(query)
        with occupied(node):
            assert 3 == len(client.rows(query))


def test_a_query_becomes_heavy_by_its_cpu_time(node):
    with occupied(node), current_session(node, configuration=IMPATIENT) as client:
        assert TRY_AGAIN == client.run(ENDLESS).status.code


def test_a_user_runs_one_costly_query_at_a_time_and_cheap_ones_beside_it(node, root, all_heavy, monkeypatch):
    """The two differ only in a time, so the cost of the first one holds for the second one, too."""
    permits = FairSemaphore(3)
    monkeypatch.setattr(node.admission, "client_permits", permits)
    monkeypatch.setattr(statement_cost, "COSTLY_CPU_S", 0.05)
    with current_session(node) as first, current_session(node, configuration=IMPATIENT) as second:
        send(first, ENDLESS)
        wait_for(lambda: any(permit.cost.is_costly for permit in list(permits._taken)), "the first query is costly")
        assert TRY_AGAIN == second.run(ENDLESS.replace(str(10**18), str(10**17))).status.code
        assert ROWS == len(list(root.query(SELECT)))
    wait_for(lambda: not permits._taken, "the first query has ended")


def test_our_client_tells_how_long_it_waits(node, all_heavy):
    with ThreadPoolExecutor(1) as pool, session_at(node, timeout_ms=30_000) as session:
        with occupied(node):
            query = pool.submit(lambda: list(session.query(SELECT)))
            (permit,) = wait_for(lambda: list(node.admission.client_permits._waiting), "the query waits")
            assert permit.ends_at_s <= time.monotonic() + 30
        # A session belongs to one thread at a time, so the query must end before the session is closed.
        query.result()


@pytest.mark.parametrize("limit", ["LONG_S", "LONG_CPU_S"])
def test_a_long_query_leaves_its_permit_to_others_while_there_is_one_for_long_ones(
    node, root, all_heavy, limit, monkeypatch
):
    monkeypatch.setattr(admission, limit, 0.0)
    usual, long = node.admission.client_permits, node.admission.long_permits
    with current_session(node) as first, current_session(node) as second:
        send(first, ENDLESS)
        wait_for(lambda: not long.has_room("root"), "the first query has moved")
        assert ROWS == len(list(root.query(SELECT)))
        send(second, ENDLESS)
        wait_for(lambda: not usual.has_room("root"), "the second query runs")
        with current_session(node, configuration=IMPATIENT) as third:
            assert TRY_AGAIN == third.run(SELECT).status.code
    wait_for(lambda: usual.has_room("root") and long.has_room("root"), "both permits are free")


def test_a_read_that_one_member_refuses_goes_to_the_next(trio, all_heavy):
    with current_session(trio[0]) as client:
        assert 200 == client.run(insert_of("d", ROWS)).status.code
    refusals = 0
    for busy in trio:
        with patch.multiple(busy.admission, peer_permits=FairSemaphore(0), timeout_ms=40, _refusal_count=0):
            for asked in trio:
                with current_session(asked) as client:
                    assert [[ROWS]] == client.rows("SELECT count(s) FROM root.busy.d")
            refusals += busy.admission.recent_refusal_count
    assert refusals


@contextmanager
def refusing_at(refused_number):
    """Each check of a query asks for a permit, on every node. The one with this number is refused, if it may be."""
    numbers = count()
    refusals = []

    def take_permit(ticket, user, *_, has_begun=False, **__):
        if not has_begun and next(numbers) == refused_number:
            refusals.append(user)
            raise Overloaded.because("the test has taken all permits")

    with patch.multiple(admission.Ticket, needs_permit=lambda ticket: True, take_permit=take_permit):
        yield refusals


@pytest.fixture(scope="module")
def halls(trio):
    """Sessions with all three nodes. One of these has no replica of `root.hall`."""
    with ExitStack() as stack:
        clients = [stack.enter_context(current_session(member)) for member in trio]
        for device in range(8):
            assert 200 == clients[0].run(f"INSERT INTO root.hall.d{device}(time, s) VALUES (1, 1), (2, 2)").status.code
        yield clients


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT s FROM root.hall.d0, root.hall.d1 WHERE s > 1",
        "SELECT s FROM root.hall.* ALIGN BY DEVICE",
        "SELECT sum(s) FROM root.hall.* GROUP BY ([0, 4), 2ms)",
        "SELECT LAST s FROM root.hall.*",
        "SHOW TIMESERIES root.hall.**",
    ],
)
def test_a_refusal_at_any_check_gives_no_partial_result_and_keeps_nothing_open(trio, halls, statement):
    for client in halls:
        whole = client.run(statement).queryResult
        assert whole
        for number in count():
            with refusing_at(number) as refusals:
                response = client.run(statement)
            assert (response.status.code, response.queryResult) in [(200, whole), (TRY_AGAIN, None)]
            if not refusals:
                break
        assert number
    assert 1 == len(halls[0].rows("SHOW QUERIES"))
    wait_for(lambda: not any(member.kept[0] for member in trio), "all readers are closed")


@pytest.mark.slow
def test_an_into_that_has_begun_asks_overloaded_members_again(trio, halls, all_heavy, monkeypatch):
    write = select_into.SelectInto.write
    take = FairSemaphore.take
    refusals = []
    due_refusals = []

    async def write_and_overload(*arguments):
        due_refusals[:] = ["one member", "the other member"]
        return await write(*arguments)

    def take_unless_overloaded(permits, user, *arguments):
        if user or not due_refusals:
            return take(permits, user, *arguments)
        refusals.append(due_refusals.pop())
        return None

    monkeypatch.setattr(select_into.SelectInto, "write", write_and_overload)
    monkeypatch.setattr(select_into, "PAGE_ROWS", 1)
    monkeypatch.setattr(whole_devices, "_FIRST_OFFER", 1)
    monkeypatch.setattr(FairSemaphore, "take", take_unless_overloaded)
    for number, client in enumerate(halls):
        due_refusals.clear()
        client.rows(f"SELECT s + 1 INTO root.copies.n{number}.${{2}}(s) FROM root.hall.* ALIGN BY DEVICE")
    due_refusals.clear()
    assert refusals
    assert [[2] * 24] == halls[0].rows("SELECT count(s) FROM root.copies.**")


@pytest.mark.parametrize("code", ["702 NO_LEADER", "700 PARTITION_NOT_READY", "704 NODE_READ_ONLY"])
def test_an_into_that_has_written_is_not_repeated_after_a_refusal_of_another_node(root, code, monkeypatch):
    """A repetition would apply this correction twice."""
    device = f"corrected{code[:3]}"
    root.execute(insert_of(device, 1))
    write = select_into.SelectInto.write
    refusals = [RemoteError(f"{code}: try again", type=6)]

    async def write_and_fail_once(*arguments):
        refused = await write(*arguments)
        if refusals:
            raise refusals.pop()
        return refused

    monkeypatch.setattr(select_into.SelectInto, "write", write_and_fail_once)
    with pytest.raises(OutcomeUnknown, match="a part may have been written"):
        root.query(f"SELECT s * 2 INTO root.busy.{device}(s) FROM root.busy.{device}")
    assert [(0, 3.0)] == [tuple(row) for row in root.query(f"SELECT s FROM root.busy.{device}")]


def test_our_client_learns_within_its_timeout_that_nothing_was_done(node, root):
    with occupied(node), session_at(node, timeout_ms=3_000) as session, pytest.raises(NoLeader) as refusal:
        session.execute(insert_of("refused", 1_500))
    assert isinstance(refusal.value, Overloaded)
    assert "query_running_max_count" in refusal.value.message
    assert [] == root.paths("root.busy.refused")
    assert node.report().overload_refusals


def test_clients_of_iotdb_are_told_to_try_again(node, root, all_heavy):
    batch = IDL.TSExecuteBatchStatementReq(sessionId=0, statements=[insert_of("refused", 1)] * 500)
    with occupied(node), current_session(node, configuration=IMPATIENT) as client:
        statuses = [
            client.run(SELECT).status,
            client.run("SELECT s INTO root.busy.refused(s) FROM root.busy.d").status,
            client.client.executeBatchStatement(batch),
            client.insert_tablet("root.busy.refused", ["s"], [DOUBLE], range(100_000), bytes(800_000)),
        ]
    assert [(TRY_AGAIN, True)] * 4 == [(status.code, status.needRetry) for status in statuses]
    assert [] == root.paths("root.busy.refused")


def test_a_query_that_has_sent_rows_is_not_refused(node, all_heavy):
    with current_session(node, configuration=IMPATIENT) as client:
        first = client.run(SELECT, fetch_size=1)
        with occupied(node):
            assert 200 == client.fetch(first.queryId).status.code


def test_small_writes_and_the_tools_of_an_operator_do_not_queue(node, root, all_heavy):
    with ThreadPoolExecutor(1) as pool, occupied(node), session_at(node) as other:
        waiting = pool.submit(other.query, SELECT)
        wait_for(lambda: node.admission.waiting_count, "the query waits")
        root.insert_row("root.busy.small", 1, ["s"], [1.5])
        root.execute(insert_of("small", 3))
        assert 1 == next(sample.value for sample in node.report().samples if sample.name == "requests_waiting")
        (query_id,) = [row[1] for row in root.query("SHOW QUERIES") if row[4] == SELECT]
        root.execute(f"KILL QUERY '{query_id}'")
        with pytest.raises(RequestError, match="KILL QUERY stopped"):
            waiting.result()


@pytest.mark.parametrize("statement", [SELECT, insert_of("left", 1_500)], ids=["SELECT", "INSERT"])
def test_a_waiting_statement_ends_when_its_client_leaves(node, root, all_heavy, statement):
    refusals = node.admission.recent_refusal_count
    with occupied(node):
        with current_session(node) as leaving:
            send(leaving, statement)
            wait_for(lambda: node.admission.waiting_count, "the statement waits")
        wait_for(lambda: not node.admission.waiting_count, "the statement has ended")
    assert refusals == node.admission.recent_refusal_count
    assert [] == root.paths("root.busy.left")


def test_an_into_that_has_begun_finishes_without_its_client(node, root, monkeypatch):
    has_begun, has_left = threading.Event(), threading.Event()
    write = select_into.SelectInto.write

    async def write_after_departure(*arguments):
        has_begun.set()
        assert has_left.wait(60)
        return await write(*arguments)

    monkeypatch.setattr(select_into.SelectInto, "write", write_after_departure)
    monkeypatch.setattr(select_into, "PAGE_ROWS", 2)
    monkeypatch.setattr("iotdb_cluster.server.query.scan.row_scan.SLICE_ROWS", 2)
    monkeypatch.setattr(context, "CLIENT_CHECK_MS", 0)
    with current_session(node) as leaving:
        send(leaving, "SELECT s INTO root.busy.copy(s) FROM root.busy.d")
        assert has_begun.wait(60)
    has_left.set()
    wait_for(lambda: 1 == len(list(root.query("SHOW QUERIES"))), "the statement has ended")
    assert ROWS == len(list(root.query("SELECT s FROM root.busy.copy")))


def test_show_queries_works_when_no_further_query_may_be_open(node):
    with current_session(node) as client:
        codes = [client.run(SELECT, fetch_size=1).status.code for _ in range(OPEN_MAX_COUNT + 1)]
        assert [200] * OPEN_MAX_COUNT + [TRY_AGAIN] == codes
        for _ in range(3):
            assert client.run("SHOW QUERIES", fetch_size=1).moreData
        assert OPEN_MAX_COUNT + 1 == len(client.rows("SHOW QUERIES"))
        assert 200 == client.run("KILL ALL QUERIES").status.code
        assert ROWS == len(client.rows(SELECT))
