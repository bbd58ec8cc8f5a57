"""The node trusts no response of the SQL process, and does not wait long for one."""

import socket

import pytest

from iotdb_cluster.server.node.children import sql_link
from iotdb_cluster.types.processes.sql_process import PortQuery, encode_response

QUERY = PortQuery("a", 5, "SELECT\n'ü'", "anna", "::1")


@pytest.fixture
def linked():
    own_end, process = socket.socketpair()
    link = sql_link.SqlProcessLink()
    link.connect(own_end)
    with own_end, process:
        yield link, process


def test_a_late_response_is_not_taken_for_the_next_one(linked, monkeypatch):
    link, process = linked
    with monkeypatch.context() as patched:
        patched.setattr(sql_link, "TIMEOUT_S", 0.01)
        assert [] == link.queries("", "", kill=False)
    process.sendall(encode_response(1, [QUERY._replace(user="root")]) + encode_response(2, [QUERY]))
    assert [QUERY] == link.queries("anna", "", kill=False)


@pytest.mark.parametrize(
    "line",
    [
        b"\xff",
        b"5",
        b"[1, [[1]]]",
        b'[1, [["a", "5", "", "", ""]]]',
        b'[1, [["\\ud800", 5, "", "", ""]]]',
        b"[" * 9_000,
    ],
    ids=range(6),
)
def test_a_malformed_response_lists_nothing(linked, line):
    link, process = linked
    process.sendall(line + b"\n" + encode_response(2, [QUERY]))
    assert [[], [QUERY]] == [link.queries("", "", kill=False) for _ in range(2)]
