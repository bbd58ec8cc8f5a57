"""A client that meets a node of an unsupported release says so, and names the remedy."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.copying.calls import state_of
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.connections import logins
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import RemoteError, RequestError, Unsupported
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.wire.codec import ApplicationError
from iotdb_cluster.types.formats import FORMAT_11
from tests.client.internal import internal

REMEDY = r"needs nodes of release 0\.13\.0 or later: upgrade the cluster"


def test_an_unknown_call_asks_for_an_upgrade(node, monkeypatch):
    def unknown(self, method, *arguments):
        raise RemoteError(f"no method {method}", type=ApplicationError.UNKNOWN_METHOD)

    with Session([node.client_address], dialect="current") as session, monkeypatch.context() as old:
        session.execute("SHOW DATABASES")
        old.setattr(ThriftClient, "call", unknown)
        with pytest.raises(Unsupported, match=f"no method listDevices.*{REMEDY}"):
            session.devices("root.**")


def test_a_node_that_would_ignore_the_version_of_the_tag_keys_gets_no_rows(node, monkeypatch):
    monkeypatch.setattr(logins, "_format_of", lambda answer: None)
    with Session([node.client_address], dialect="current") as session:
        writer = LineWriter()
        with pytest.raises(RequestError, match=REMEDY):
            for time in (1, 2):  # The second write knows the keys, and names their version.
                writer.write(internal(session), "too_old", b"press,line=a bar=1.5 %d" % time)
        assert [(1,)] == list(session.query("SELECT count(bar) FROM root.too_old.press.a"))


def test_a_session_notices_that_its_node_has_been_upgraded(node, monkeypatch):
    writer, line = LineWriter(), b"press,line=a bar=1.5 1"
    monkeypatch.setattr(logins, "_format_of", lambda answer: None)
    with InternalSession([node.client_address]) as session:
        writer.write(session, "upgraded", line)
        with pytest.raises(RequestError, match=REMEDY):
            writer.write(session, "upgraded", line)
        monkeypatch.undo()
        assert {} == writer.write(session, "upgraded", line).refused


def test_no_backup_or_restore_runs_on_a_cluster_of_an_old_format(monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.copying.calls.decode_state", lambda data: MetaState(format=FORMAT_11))
    with pytest.raises(Unsupported, match=f"format 11.*--from-dir.*{REMEDY}"):
        state_of(Mock())
