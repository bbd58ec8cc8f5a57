"""A slow link delays a call, but does not fail it. A closed connection costs no write."""

import socket
from math import inf
from types import SimpleNamespace

import numpy as np
import pytest

from iotdb_cluster.client.connections import failover
from iotdb_cluster.client.connections.statuses import had_no_effect, typed
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.link import Link
from iotdb_cluster.errors import OutcomeUnknown, RemoteError
from iotdb_cluster.protocol.rpc import stream
from tests.client.rig import ClientPort, client_ports
from tests.nodes.rig import one_node
from tests.process.conftest import wait_for
from tests.protocol.rpc.rig import RawCaller, echo_call, framed, serving


def table_of(size_bytes):
    rows = size_bytes // 16
    return {
        "device": np.full(rows, "root.plant.press"),
        "time": np.arange(rows),
        "s": np.random.default_rng(1).random(rows),
    }


@pytest.fixture
def short_limits(monkeypatch):
    monkeypatch.setattr(failover, "CONNECT_TIMEOUT_MS", 100)
    monkeypatch.setattr(failover, "ATTEMPT_TIMEOUT_MS", 1_000)
    monkeypatch.setattr(failover, "FIRST_CONTACT_S", 0.12)
    monkeypatch.setattr(stream, "POLL_S", 0.05)


def test_a_write_goes_to_another_node_if_its_node_has_closed_the_connection():
    with client_ports(2) as ((first, second), servers), Session([each.address for each in servers]) as session:
        session.insert_row("root.plant.press", 1, ["s"], [1.5])
        servers[0].close()
        wait_for(lambda: not session._logins.failover_for().connection.client.is_usable, "the connection has ended")
        session.insert_row("root.plant.press", 2, ["s"], [2.5])
    assert [[1], [2]] == [[request.timestamp for _, request in port.calls] for port in (first, second)]


def test_a_login_whose_round_trip_is_longer_than_the_first_limit_succeeds(short_limits):
    with (
        client_ports(1) as ((port,), (server,)),
        Link(server.address, round_trip_s=0.15) as link,
        Session([link.address]) as session,
    ):
        session.insert_row("root.plant.press", 1, ["s"], [1.5])
    assert ["insert"] == [method for method, _ in port.calls]


def test_a_silent_node_is_left_for_one_that_responds(short_limits):
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        client_ports(1) as (_, (server,)),
        Session([silent.getsockname(), server.address]) as session,
    ):
        assert server.address == session.node


@pytest.mark.slow
def test_a_call_that_makes_progress_outlasts_the_limits_of_an_attempt_and_of_the_node(short_limits):
    port = ClientPort()
    with (
        serving(port.table(), service="ClientExtension", frame_timeout_ms=1_000) as server,
        Link(server.address, kbit=1_000) as link,
        Session([link.address], repeatable=True) as session,
    ):
        session.insert_table(table_of(400_000))
    assert ["insertBlocks"] == [method for method, _ in port.calls]
    assert link.sent_bytes < 600_000, "it was sent once"


@pytest.mark.parametrize(
    ("limits_only_silence", "advances", "attempts", "limits_s"),
    [(False, True, 1, [20]), (True, False, 1, []), (True, True, 2, [])],
)
def test_only_our_own_programs_wait_beyond_their_timeout_and_repeat_a_long_call_only_once(
    limits_only_silence, advances, attempts, limits_s
):
    ends_s, limited_s = [0.0], []
    connection = SimpleNamespace(progressed_at_s=-inf, allow_progress_until=limited_s.append, close=lambda: None)

    def breaks_off_after_a_minute(connection, timeout_ms):
        ends_s.append(ends_s[-1] + 60)
        if advances:
            connection.progressed_at_s = ends_s[-1] - timeout_ms / 1000
        raise OutcomeUnknown("gave no answer")

    nodes = failover.Failover(
        [("a", 1)], lambda *_: connection, 20_000, limits_only_silence=limits_only_silence, now_s=lambda: ends_s[-1]
    )
    with pytest.raises(OutcomeUnknown):
        nodes.run(breaks_off_after_a_minute, repeatable=True)
    assert (attempts, limits_s) == (len(ends_s) - 1, limited_s)


def test_a_call_that_stalls_on_its_way_is_refused_as_one_that_may_be_repeated():
    with serving(frame_timeout_ms=50) as server, RawCaller(server) as caller:
        caller.send(framed(echo_call(1))[:-1])
        with pytest.raises(RemoteError, match="took longer") as refused:
            caller.answer()
    assert had_no_effect(typed(refused.value))


@pytest.mark.long
@pytest.mark.parametrize("repeatable", [False, True])
def test_a_megabyte_arrives_and_returns_at_256_kbit_with_a_round_trip_of_two_seconds(tmp_path, repeatable):
    table = table_of(1_000_000)
    with (
        one_node(tmp_path) as node,
        Link(node.client_address, kbit=256, round_trip_s=2.2) as link,
        Link(node.client_address, kbit=256, round_trip_s=2.2) as other,
        Session([link.address, other.address], timeout_ms=120_000, repeatable=repeatable) as session,
    ):
        session.insert_table(table)
        blocks = list(session.scan(["root.plant.press"]))
    assert table["s"].tolist() == [
        each for block in blocks for column in block.columns.values() for each in column.values
    ]
    assert link.sent_bytes + other.sent_bytes < 1_300_000, "it was sent once"
