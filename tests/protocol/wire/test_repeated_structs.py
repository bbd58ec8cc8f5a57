"""Nodes and statuses that repeat are encoded and decoded once, and each change of them is noticed."""

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec

SERVICE = "DataExtension"
CODEC = Codec()


def new_node():
    return structs.Node(ip="10.0.0.1", metaPort=9003, nodeIdentifier=7, dataPort=40010)


def append_frame(header):
    request = structs.AppendEntriesRequest(term=1, entries=[b"entry"], header=header)
    return CODEC.encode_call(SERVICE, "appendEntries", (request,), seqid=1)


def header_in(frame):
    return CODEC.decode_call(frame, SERVICE).args[0].header


def test_a_repeated_header_is_decoded_once():
    assert header_in(append_frame(new_node())) is header_in(append_frame(new_node()))


@pytest.mark.parametrize("change", [{"ip": "10.0.0.12"}, {"metaPort": 1}, {"nodeIdentifier": 8}, {"dataPort": 2}])
def test_a_header_that_differs_in_one_field_is_another_one(change):
    node = new_node()
    assert node == header_in(append_frame(node))
    vars(node).update(change)
    assert node == header_in(append_frame(node))


def test_a_known_header_that_is_cut_off_is_refused():
    frame = append_frame(new_node())
    header_in(frame)
    with pytest.raises(MalformedInput):
        header_in(frame[:-4])
