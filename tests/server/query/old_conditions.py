"""Encodes a condition for `openRows`, as a node of format 13 does."""

from iotdb_cluster.protocol.payloads.filters import encode_filter
from iotdb_cluster.server.query.predicates import AllOf, AnyOf, Never, TimeTest, ValueTest


def encode_condition(condition):
    match condition:
        case TimeTest(test):
            return b"\0" + _blob(encode_filter(test))
        case ValueTest(position, _, test):
            return b"\1" + position.to_bytes(4) + _blob(encode_filter(test))
        case Never():
            return b"\2"
        case AllOf(terms) | AnyOf(terms):
            tag = b"\3" if isinstance(condition, AllOf) else b"\4"
            return tag + len(terms).to_bytes(4) + b"".join(map(encode_condition, terms))


def _blob(data):
    return len(data).to_bytes(4) + data
