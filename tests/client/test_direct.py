"""Rows that go straight to the node that leads them, and what becomes of them where that does not work."""

import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.client.connections import routes
from iotdb_cluster.client.connections.routes import Routes
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.errors import Busy, OutcomeUnknown, RowsRefused, Unreachable, ValueRefused
from iotdb_cluster.protocol.payloads.blocks import encode_positions
from iotdb_cluster.protocol.rpc.listener import ThriftServer
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.report import GroupReport, Report
from tests.client.internal import internal
from tests.client.rig import ClientPort, client_ports, lost, status
from tests.protocol.rpc.rig import serving

NOT_LED_HERE, OUT_OF_TTL = 702, 305
WAIT_S = 60
DEVICES = [f"root.plant.d{number}" for number in range(90)]
ROWS = 9_000


def report(number: int, leads: dict[str, int], *, term: int = 1) -> Report:
    """What node `number` says when each database has a group of its own, led by a node in `term`."""
    headers = {database: NodeId(100 + at) for at, database in enumerate(sorted(leads))}
    return Report(
        node=Node("127.0.0.1", 9000 + number, NodeId(number), 40000 + number),
        client_port=55560,
        pid=1,
        blind=False,
        version="1",
        cluster_name="c",
        cluster_id="00",
        table_version=1,
        groups=tuple(
            GroupReport(headers[database], "follower", NodeId(leader), term, 1, 1, 1)
            for database, leader in leads.items()
        ),
        storage_groups=headers,
    )


@dataclass
class KnowingPort(ClientPort):
    """A client port that says who leads what. An exception in place of the report is raised."""

    said: Any = None
    questions: int = 0
    logins: list[str] = field(default_factory=list)

    def table(self):
        return {**super().table(), "report": self.tell, "health": self.tell}

    def tell(self, *_):
        self.questions += 1
        if isinstance(self.said, Exception):
            raise self.said
        return STRUCTS["NodeReport"].make(json=self.said.to_json())

    def open_session(self, request, connection):
        self.logins.append(request.username)
        return super().open_session(request, connection)


@contextmanager
def knowing_ports(leads: dict[str, int], count: int = 3) -> Iterator[tuple[list[KnowingPort], list[ThriftServer]]]:
    """Client ports of nodes 0, 1, ... that know each other."""
    ports = [KnowingPort(said=report(number, leads)) for number in range(count)]
    with ExitStack() as started:
        servers = [started.enter_context(serving(port.table(), service="ClientExtension")) for port in ports]
        members = tuple(port.said.node for port in ports)
        known = {NodeId(number): server.address[1] for number, server in enumerate(servers)}
        for port in ports:
            port.said = replace(port.said, members=members, client_ports=known)
        yield ports, servers


@pytest.fixture
def plant(now_s):
    """Three ports, and a session that knows the first one. Node n leads the buckets n, n + 3, ... of root.plant."""
    with knowing_ports({"root.a": 0, "root.b": 1, "root.plant": 2}) as (ports, servers):
        for port in ports:
            buckets = tuple(NodeId(100 + bucket % 3) for bucket in range(BUCKETS))
            port.said = replace(port.said, buckets={"root.plant": buckets})
        with Session([servers[0].address], direct=True) as session:
            yield ports, session


@pytest.fixture
def now_s(monkeypatch):
    now_s = [1000.0]
    monkeypatch.setattr(routes, "monotonic", lambda: now_s[0])
    return now_s


def table(rows: int = ROWS) -> pa.Table:
    """The devices take turns, and the time of a row is its position."""
    return pa.table({"time": range(rows), "device": np.resize(DEVICES, rows), "s": np.ones(rows)})


def rows_of(*nodes: int) -> list[int]:
    """The positions of the rows that these nodes lead."""
    return [row for row in range(ROWS) if bucket_of(DEVICES[row % len(DEVICES)]) % 3 in nodes]


def times_at(port: ClientPort) -> list[int]:
    return [time for _, plans in port.calls for plan in plans for time in np.frombuffer(plan.block.times, int).tolist()]


def received(ports: list[ClientPort]) -> list[list[int]]:
    return [sorted(times_at(port)) for port in ports]


def inserted(ports: list[ClientPort]) -> list[list[str]]:
    """The devices whose rows each port was sent."""
    return [[what.deviceId for method, what in port.calls if method.startswith("insert")] for port in ports]


def test_rows_and_tablets_go_to_the_node_that_leads_their_database() -> None:
    with knowing_ports({"root.a": 1, "root.b": 2}) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
            session.insert_tablet("root.b.x.y", ["s"], ["DOUBLE"], [1], [[1.5]])
            session.insert_row("root.unknown.d", 1, ["s"], [1])
        assert [["root.unknown.d"], ["root.a.d"], ["root.b.x.y"]] == inserted(ports)
        assert [set()] * 3 == [port.sessions for port in ports], "every session was closed"


def test_a_table_goes_to_the_node_that_leads_its_device() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_tablet("root.a.d", pa.table({"time": [1], "s": [1]}))
        assert [0, 1, 0] == [len(port.calls) for port in ports]


def test_without_direct_all_calls_go_to_one_node() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        with Session([server.address for server in servers], direct=False) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], [], []] == inserted(ports)


def test_a_node_that_refuses_without_effect_is_followed_by_the_others() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        ports[1].answers = [status(NOT_LED_HERE)]
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], ["root.a.d"], []] == inserted(ports)


def test_servers_that_do_not_say_who_leads_are_used_as_ever() -> None:
    with client_ports(2) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], []] == inserted(ports)


def test_a_node_that_does_not_answer_is_not_asked_at_each_refresh(now_s) -> None:
    asked = []
    with knowing_ports({"root.a": 1}) as (ports, servers):
        ports[2].said = Busy("try again")
        with Session([server.address for server in servers], direct=True) as session:
            for now_s[0] in range(1000, 1100, 11):
                session.insert_row("root.a.d", 1, ["s"], [1])
                asked += [now_s[0]] * (ports[2].questions - len(asked))
    assert [1000, 1066] == asked


def test_a_new_database_gets_its_route_soon_but_a_missing_one_is_asked_for_less_and_less(now_s) -> None:
    asked = []
    with knowing_ports({"root.a": 1}) as (ports, servers), Session([servers[0].address], direct=True) as session:
        for now_s[0] in np.arange(1000, 1030, 0.5).tolist():
            session.insert_row("root.unknown.d", 1, ["s"], [1])
            asked += [now_s[0]] * (ports[0].questions - len(asked))
    assert [1000, 1000.5, 1001.5, 1003.5, 1007.5, 1015.5, 1025.5] == asked


def test_the_latest_term_says_who_leads() -> None:
    old, new = report(1, {"root.a": 1}, term=3), report(2, {"root.a": 2}, term=4)
    found = Routes(old, {("127.0.0.1", 1): old, ("127.0.0.1", 2): new})
    assert [("127.0.0.1", 2), None] == found.leaders_of(["root.a.d", "root.ab.d"])


def test_a_leader_that_was_not_reached_is_no_way() -> None:
    said = report(1, {"root.a": 7})
    assert Routes(said, {("127.0.0.1", 1): said}).leader_of("root.a.d") is None


# -- large tables ------------------------------------------------------------------------------------------------------


def test_the_leaders_get_their_rows_of_a_large_table_at_the_same_time(plant) -> None:
    ports, session = plant
    all_called = threading.Barrier(3, timeout=WAIT_S)
    for port in ports:
        port.answers = [lambda connection: (all_called.wait(), status())[1]]
    assert ROWS == session.insert_table(table())
    assert [rows_of(0), rows_of(1), rows_of(2)] == received(ports)


def test_a_small_table_for_several_leaders_goes_whole_to_the_given_node(plant) -> None:
    ports, session = plant
    session.insert_table(table(900))
    assert [list(range(900)), [], []] == received(ports)


def test_the_rows_of_a_device_keep_their_order_in_several_blocks_and_parts(plant) -> None:
    ports, session = plant
    devices, times = np.resize(DEVICES, ROWS).tolist(), np.arange(ROWS)
    internal(session).insert_columns(
        [DeviceColumns(devices, times, {"s": np.ones(ROWS)}), DeviceColumns(devices, ROWS + times, {"t": ["x"] * ROWS})]
    )
    session.insert_table(table(2 * ROWS).set_column(0, "time", [np.arange(2 * ROWS, 4 * ROWS)]), rows_max=ROWS)
    for place, device in enumerate(DEVICES):
        own = [time for time in times_at(ports[bucket_of(device) % 3]) if time % len(DEVICES) == place]
        assert list(range(place, 4 * ROWS, len(DEVICES))) == own


@pytest.mark.parametrize(("answer", "code"), [(status(OUT_OF_TTL), OUT_OF_TTL), (lost, OutcomeUnknown.code)])
def test_the_rows_that_one_leader_refuses_or_loses_keep_their_positions(plant, answer, code) -> None:
    ports, session = plant
    ports[1].answers = [answer]
    with pytest.raises(RowsRefused) as refusal:
        session.insert_table(table())
    assert dict.fromkeys(rows_of(1), code) == {row: error.code for row, error in refusal.value.errors.items()}
    assert [rows_of(0), rows_of(1), rows_of(2)] == received(ports), "nothing was sent twice"


def test_a_repeatable_session_sends_the_rows_of_a_dying_leader_to_the_given_node(plant) -> None:
    ports, session = plant
    session._rows._repeatable, ports[1].answers = True, [lost]
    assert ROWS == session.insert_table(table())
    assert [rows_of(0, 1), rows_of(1), rows_of(2)] == received(ports)


@pytest.mark.parametrize(("failures", "refused"), [(1, {}), (10_000, {1: OutcomeUnknown.code})])
def test_a_repeatable_table_is_sent_again_if_the_outcome_of_some_rows_is_unknown(failures, refused) -> None:
    port, unknown = ClientPort(), [status(OutcomeUnknown.code)] * failures

    def insert_blocks(request, connection):
        answer = port.insert_blocks(request, connection)
        if unknown:
            answer.refused = [STRUCTS["RefusedRows"].make(plan=0, status=unknown.pop(), rows=encode_positions([1]))]
        return answer

    errors = {}
    with (
        serving({**port.table(), "insertBlocks": insert_blocks}, service="ClientExtension") as server,
        Session([server.address], repeatable=True, timeout_ms=1_000 if refused else 60_000) as session,
    ):
        try:
            session.insert_table(table(3))
        except RowsRefused as refusal:
            errors = refusal.errors
    assert refused == {row: error.code for row, error in errors.items()}
    assert [0, 1, 2, 0, 1, 2] == times_at(port)[:6]


def test_if_all_calls_fail_an_unknown_outcome_counts(plant) -> None:
    ports, session = plant
    ports[0].answers, ports[1].answers, ports[2].answers = [ValueRefused("no")], [lost], [ValueRefused("no")]
    with pytest.raises(OutcomeUnknown):
        session.insert_table(table())


def test_the_given_node_takes_the_rows_of_a_leader_that_has_stepped_down_until_the_next_refresh(plant, now_s) -> None:
    ports, session = plant
    ports[1].answers = [status(NOT_LED_HERE)]
    session.insert_table(table())
    assert [rows_of(0, 1), rows_of(1), rows_of(2)] == received(ports)
    now_s[0] += routes.ROUTES_FOR_S
    for port in ports:
        port.calls.clear()
    session.insert_table(table())
    assert [rows_of(0), rows_of(1), rows_of(2)] == received(ports)


def test_a_silent_leader_holds_up_only_the_first_table(plant, now_s, monkeypatch) -> None:
    ports, session = plant
    asked, ask = [], session._logins._finder._ask_node

    def behind_a_router(address):
        if address[1] == ports[0].said.client_ports[1]:
            asked.append(now_s[0])
            raise Unreachable("timed out")
        return ask(address)

    monkeypatch.setattr(session._logins._finder, "_ask_node", behind_a_router)
    for now_s[0] in range(1000, 1050, 10):
        session.insert_table(table())
    assert [1000] == asked
    assert [sorted(5 * rows_of(0, 1)), [], sorted(5 * rows_of(2))] == received(ports)


def test_a_leader_that_refuses_the_login_costs_no_row(plant) -> None:
    ports, session = plant
    ports[2].password = "changed a moment ago"
    session.insert_table(table())
    assert [rows_of(0, 2), rows_of(1), []] == received(ports)


@pytest.mark.parametrize("is_found_first", [False, True])
def test_another_cluster_at_the_address_of_a_leader_gets_no_password_and_no_row(plant, is_found_first) -> None:
    ports, session = plant
    if is_found_first:
        session._logins.failover_for(DEVICES[0])
    ports[1].said = replace(ports[1].said, cluster_id="ff")
    session.insert_table(table())
    assert ([], [rows_of(0, 1), [], rows_of(2)]) == (ports[1].logins, received(ports))


def test_ctrl_c_ends_all_calls_and_none_is_repeated(plant) -> None:
    ports, session = plant
    session._rows._repeatable, is_over = True, threading.Event()

    def interrupted(connection):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        is_over.wait(WAIT_S)
        return status()

    ports[1].answers = [interrupted]
    with pytest.raises(KeyboardInterrupt):
        session.insert_table(table())
    is_over.set()
    assert [] == [thread for thread in threading.enumerate() if thread.name.startswith("leader")]
    assert not set(rows_of(1)) & set(times_at(ports[0]))


def test_ctrl_c_during_the_start_of_a_thread_lets_no_call_begin(plant, monkeypatch) -> None:
    """The pool does not know that thread yet, so it would not wait for its call."""
    ports, session = plant
    start = threading.Thread.start
    started = []

    def interrupted_start(thread):
        start(thread)
        if thread.name.startswith("leader"):
            started.append(thread)
            thread.join(0.2)  # That is time enough for a call, if the thread makes one.
            raise KeyboardInterrupt

    monkeypatch.setattr(threading.Thread, "start", interrupted_start)
    with pytest.raises(KeyboardInterrupt):
        session.insert_table(table())
    started[0].join(WAIT_S)
    assert [[], [], []] == received(ports)
