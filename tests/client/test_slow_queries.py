"""A node that is slow to answer a query never gets a second copy of it."""

import threading

import pytest

from iotdb_cluster.client.connections import logins
from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.client.session import Session
from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.protocol.rpc import channel
from iotdb_cluster.server.query.context import QueryContext, QueryTooLong
from iotdb_cluster.server.services.methods import _no_query
from iotdb_cluster.settings import Settings
from tests.client.rig import ClientPort, client_ports, status


class Connection:
    def __init__(self, address, timeout_ms):
        self.host = address[0]

    def allow_progress_until(self, latest_s):
        pass

    def close(self):
        pass


def asked_hosts(hosts, seconds_each):
    """Where a query goes if each node loses its answer after so many seconds."""
    asked = []

    def attempt(connection, timeout_ms):
        asked.append(connection.host)
        raise OutcomeUnknown("does not answer any more")

    failover = Failover(
        [(host, 1) for host in hosts], Connection, 60_000, now_s=lambda: len(asked) * seconds_each, pause=lambda s: None
    )
    with pytest.raises(OutcomeUnknown):
        failover.run(attempt, repeatable=True, patient=True)
    return "".join(asked)


@pytest.mark.parametrize("hosts", ["a", "abc"])
def test_a_slow_query_goes_to_each_node_at_most_once(hosts):
    assert hosts == asked_hosts(hosts, 5)


def test_a_query_whose_connection_ends_at_once_is_sent_again():
    assert asked_hosts("ab", 1).startswith("abab")


def test_a_session_waits_for_its_only_node_even_if_that_answers_no_probe(monkeypatch):
    probed = threading.Event()
    monkeypatch.setattr(channel, "SILENT_MS", 20)
    monkeypatch.setattr(logins, "liveness_at", lambda *where: lambda host: probed.set())

    def slow(connection):
        probed.wait(0.2)
        return status()

    with client_ports(1) as ((port,), (server,)), Session([server.address]) as session:
        port.answers.append(slow)
        session.query("COUNT TIMESERIES root").close()
    assert ["statement"] == [method for method, _ in port.calls]


def test_a_query_that_the_node_ends_for_its_time_limit_is_not_sent_again():
    context = QueryContext(1, MonotonicClock(), Settings(), None)
    context.deadline = Deadline(0)
    with pytest.raises(QueryTooLong) as ended:
        context.check()
    with client_ports(2) as (ports, servers), Session([server.address for server in servers]) as session:
        for port in ports:
            port.answers.append(status(ended.value.code, ended.value.message))
        with pytest.raises(OutcomeUnknown, match="ask for less at once"):
            session.query("SELECT * FROM root")
    assert ["statement"] == [method for port in ports for method, _ in port.calls]


def test_the_time_limit_is_recognised_by_its_kind_whatever_the_words_are(monkeypatch):
    asked, mirrored = [], ClientPort.table

    def query(request, left_ms, connection):
        asked.append(request.statement)
        return _no_query(QueryTooLong("in other words"))

    monkeypatch.setattr(ClientPort, "table", lambda port: mirrored(port) | {"query": query})
    with (
        client_ports(2) as (_, servers),
        Session([server.address for server in servers]) as session,
        pytest.raises(OutcomeUnknown, match="in other words"),
    ):
        session.query("SELECT * FROM root")
    assert ["SELECT * FROM root"] == asked
