"""The bytes of the joining nodes in a meta snapshot, which different releases must share. Never change them."""

from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState


def test_the_section_of_a_meta_snapshot():
    state = MetaState(newcomers=frozenset({0x7FFF_FFFF, 7}))
    encoded = encode_state(MetaState()) + b"\0\0\0\x09newcomers" + bytes.fromhex("0000000c 00000002 00000007 7fffffff")
    assert encoded == encode_state(state)
    assert state == decode_state(encoded)
