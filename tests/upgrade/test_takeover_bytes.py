"""The bytes of takeovers, their records and vote swaps, which different releases must share. Never change them."""

import pytest

from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.membership.arrivals import Arrival
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.metagroup.membership.zones import Zones
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.replacements import Replacements, Succession

NODE = Node("10.0.0.4", 9003, 7, 40010)


def test_a_takeover_entry():
    takeover = Takeover(7, is_urgent=True)
    body = bytes.fromhex("0a0001 0000000000000007 020002 01 00")
    assert (46, body) == (takeover.payload().kind, takeover.payload().body)
    assert takeover == decode_change(46, body)


def test_the_addition_of_a_successor_ends_with_one_more_byte():
    plain = Arrival("", frozenset({3}), frozenset({1, 2, 3}))
    successor = plain._replace(takes_over=True)
    body = plain.payload(NODE).body
    assert body + b"\x01" == successor.payload(NODE).body
    assert [plain, successor] == [decode_change(0, body + end).arrival for end in (b"", b"\x01")]
    with pytest.raises(MalformedInput, match="unknown byte"):
        decode_change(0, body + b"\x03")


def test_from_format_12_on_that_byte_says_whether_a_person_has_ordered_the_replacement():
    plain = Arrival("", frozenset({3}), frozenset({1, 2, 3}))
    ordered = plain._replace(takes_over=True, is_ordered=True)
    body = plain.payload(NODE).body + b"\x02"
    assert (body, ordered) == (ordered.payload(NODE).body, decode_change(0, body).arrival)


@pytest.mark.parametrize(("is_ordered", "field"), [(False, ""), (True, "020003 01")], ids=["format 11", "format 12"])
def test_the_section_of_a_meta_snapshot(is_ordered, field):
    state = MetaState(replacements=Replacements(successions=(Succession(7, (3,), is_ordered),)))
    records = bytes.fromhex(f"00000001 0a0001 0000000000000007 0f0002 0a 00000001 0000000000000003 {field} 00")
    encoded = encode_state(MetaState()) + b"\0\0\0\x0bsuccessions" + len(records).to_bytes(4) + records
    assert encoded == encode_state(state)
    assert state == decode_state(encoded)


def test_a_joint_membership_lists_a_demoted_voter_among_the_learners_too():
    joint = Membership(frozenset({1, 2, 7}), frozenset({9}), outgoing=frozenset({1, 2, 3}), demoted=frozenset({3}))
    body = bytes.fromhex("0003 00000001 00000002 00000007  0002 00000003 00000009  0003 00000001 00000002 00000003")
    assert body == joint.encode()
    assert (joint, len(body)) == Membership.decode(body)


def test_a_learner_cannot_be_a_voter_that_stays():
    with pytest.raises(MalformedInput, match="not all of them lose a vote"):
        Membership.decode(bytes.fromhex("0002 00000001 00000007  0001 00000001  0002 00000001 00000003"))


@pytest.mark.parametrize(("names", "encoded_names"), [({}, "00000000"), ({3: "a"}, "00000001 00000003 00000001 61")])
def test_the_section_of_the_zones_ends_with_the_successors(names, encoded_names):
    state = MetaState(zones=Zones(names), replacements=Replacements(successors={3: 7}))
    section = bytes.fromhex(f"{encoded_names} 00000001 00000003 00000007")
    encoded = encode_state(MetaState()) + b"\0\0\0\x05zones" + len(section).to_bytes(4) + section
    assert (encoded, state) == (encode_state(state), decode_state(encoded))
