"""The meta and data ports serve calls without frames, which is what thriftpy2 and Apache's Node library send."""

import socket
from contextlib import closing

import pytest
from thriftpy2.protocol import TBinaryProtocolFactory, TCompactProtocolFactory, TCyBinaryProtocolFactory
from thriftpy2.rpc import make_client

from iotdb_cluster.errors import RemoteError
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.types.schema import DataType
from tests.nodes.rig import CLUSTER, fetched, one_node, prove, query, refused, stock
from tests.protocol.wire.by_hand import LIST, STRING, STRUCT, field, i32, message

SECRET = "known to the nodes of this test"
PROTOCOLS = {
    "binary": TBinaryProtocolFactory(),
    "compact": TCompactProtocolFactory(),
    "compiled": TCyBinaryProtocolFactory(),
}
FRAME_MAX_BYTES = 1 << 20
ELEMENT_MAX_COUNT = 50_000


def unframed(service, address, protocol="compiled"):
    """A client with thriftpy2's default transport."""
    return closing(make_client(service, *address, proto_factory=PROTOCOLS[protocol], timeout=60_000))


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """A node that wants the secret, and whose limits are soon reached."""
    limits = {"frame_max_mb": 1, "append_max_bytes": 256 * 1024, "element_max_count": ELEMENT_MAX_COUNT}
    access = {"cluster_secret": SECRET, "open_cluster_ports": "false"}
    with one_node(tmp_path_factory.mktemp("guarded"), frame_timeout_ms=250, **limits, **access) as node:
        yield node


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_meta_port_serves_calls_without_frames(node, protocol):
    with unframed(CLUSTER.TSMetaService, node.meta_address, protocol) as meta:
        assert -9 == meta.removeNode(meta.checkAlive())


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_data_port_serves_calls_without_frames(node, session, database, protocol):
    session.insert(f"{database}.d", 1, s="7")
    header = node.header_of(database)
    with unframed(CLUSTER.TSDataService, node.data_address, protocol) as data:
        reader = data.querySingleSeries(query(header, f"{database}.d.s", DataType.INT64))
        assert [[(1, 7)]] == fetched(data, header, reader)


def test_a_caller_without_the_secret_is_told_what_works_and_where_to_read_it(guarded):
    with unframed(CLUSTER.TSMetaService, guarded.meta_address) as meta:
        alive = meta.checkAlive()
        refusal = refused(lambda: meta.removeNode(alive))
        assert refusal.startswith("602 NO_PERMISSION_ERROR: removeNode ")
        assert "hello and then prove" in refusal
        assert "docs/thrift.md" in refusal
        assert "client port" not in refusal, "it has no removeNode"
        assert "docs/thrift.md" in refused(lambda: meta.sendSnapshot(CLUSTER.SendSnapshotRequest(snapshotBytes=b"")))

        prove(meta, SECRET.encode())
        assert -9 == meta.removeNode(alive)


HOSTILE = {
    "a long string": (field(STRING, 9, i32(FRAME_MAX_BYTES)), f"above the limit of {FRAME_MAX_BYTES}"),
    "a long list": (field(LIST, 9, bytes([STRUCT]) + i32(ELEMENT_MAX_COUNT + 1)) + bytes(60_000), "elements"),
    "deep structs": (field(STRUCT, 9, b"") * 100, "deep|nest"),
    "no end": (field(STRING, 9, i32(100)), "took longer"),
}


@pytest.mark.parametrize("port", ["meta_address", "data_address"])
@pytest.mark.parametrize("case", HOSTILE)
def test_the_limits_of_frames_hold_without_frames(guarded, port, case):
    arguments, reason = HOSTILE[case]
    beginning = message("hello", seqid=5).removesuffix(b"\0")
    with socket.create_connection(getattr(guarded, port), 60) as connection, connection.makefile("rb") as answer:
        connection.sendall(beginning + arguments)
        with pytest.raises(RemoteError, match=reason):
            Codec().decode_reply(answer.read(), "MetaExtension", "hello", 5)
    with stock("TSMetaService", guarded.meta_address, knows_secret=False) as meta:
        assert guarded.meta_address[1] == meta.checkAlive().metaPort
