"""The state machine of the meta group: the effect of each entry, its refusals, and snapshots."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.databases.tag_keys import encode_path_keys
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput, StatusCode, UnreadableEntry
from iotdb_cluster.protocol.payloads.moves import MetaStep, intend_payload, progress_payload
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.payloads.reader import text
from iotdb_cluster.protocol.payloads.roster import (
    add_node_payload,
    remove_node_payload,
    replicas_payload,
    report_payload,
)
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.identity import GroupId, NodeId, Start
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import InsertPlan, SetTtlPlan
from iotdb_cluster.types.precision import Precision
from tests.cluster.metagroup.story import CLUSTER, Story, bootstrap, node


def ids(*identifiers: int) -> frozenset[NodeId]:
    return frozenset(map(NodeId, identifiers))


def test_the_first_entry_bootstraps_the_cluster() -> None:
    story = Story(3, 1, 2)
    state = story.state
    assert CLUSTER == state.cluster_id
    assert Membership(ids(1, 2, 3)) == state.roster.membership
    assert [1, 2, 3] == [each.identifier for each in state.nodes]
    assert 1 == state.table.meta_index


def test_the_order_of_the_initial_members_makes_no_difference() -> None:
    assert bootstrap(3, 1, 2).payload() == bootstrap(2, 3, 1).payload()


def test_before_the_bootstrap_nothing_is_taken() -> None:
    story = Story()
    assert 303 == story.set("root.a")
    assert 200 == story.enter(Payload(EntryKind.EMPTY_CONTENT, b""))
    assert not story.state.is_bootstrapped
    assert 200 == story.enter(bootstrap(1).payload())


def test_a_bootstrap_whose_voters_are_not_its_nodes_is_refused() -> None:
    good = bootstrap(1, 2).payload()
    other = Membership(ids(1, 3)).encode()
    story = Story()
    assert 400 == story.enter(replace(good, body=other + good.body[len(other) :]))
    assert not story.state.is_bootstrapped


@pytest.mark.parametrize(
    ("path", "code"),
    [
        ("root.a", 200),
        ("root.a.b", 303),  # under another group
        ("root.x", 300),  # above root.x.y
        ("root.x.y", 200),  # again
        ("root.x.z", 200),  # beside
        ("root.x.yy", 200),  # the same letters in front are no nesting
        ("root", 314),
        ("", 314),
        ("toor.a", 314),
        ("rootling.a", 314),
        ("root.", 314),
        ("root..a", 314),
        ("root.*", 314),
        ("root.é", 200),
    ],
)
def test_setting_a_database(path: str, code: int) -> None:
    story = Story(1)
    assert 200 == story.set("root.a")
    assert 200 == story.set("root.x.y")
    before = story.state.databases
    assert code == story.set(path)
    expected = tuple(sorted({*before, path})) if code == 200 else before
    assert expected == story.state.databases


def test_the_database_of_a_path_is_its_prefix_by_nodes() -> None:
    story = Story(1)
    story.set("root.a.b")
    assert "root.a.b" == story.state.database_of("root.a.b.d.s")
    assert "root.a.b" == story.state.database_of("root.a.b")
    assert None is story.state.database_of("root.a.bb.s")
    assert None is story.state.database_of("root.a")


def test_deleting_a_database() -> None:
    story = Story(1)
    story.set("root.a")
    assert 303 == story.delete("root.b")
    assert 200 == story.delete("root.a")
    assert () == story.state.databases
    assert 200 == story.set("root.a.b")


def test_the_number_of_replicas_begins_with_the_bootstrap_and_travels_with_the_snapshot() -> None:
    story = Story(1, 2, 3)
    assert 3 == story.state.table.replica_num
    assert 200 == story.enter(replicas_payload(2))
    assert (2, story.state.applied) == (story.state.table.replica_num, story.state.table.meta_index)
    assert 2 == decode_state(encode_state(story.state)).table.replica_num
    before = story.state
    assert 200 == story.enter(replicas_payload(2))  # asked again
    assert before == replace(story.state, applied=before.applied)


@pytest.mark.parametrize("precision", Precision)
def test_the_precision_of_times_begins_with_the_bootstrap_and_travels_with_the_snapshot(precision: Precision) -> None:
    story = Story()
    assert 200 == story.enter(replace(bootstrap(1, 2, 3), precision=precision).payload())
    assert precision is story.state.precision is decode_state(encode_state(story.state)).precision


def test_an_unknown_precision_of_times_is_refused() -> None:
    payload = bootstrap(1, 2, 3).payload()
    for rest in (text("fs"), text("ns") + b"\0"):
        with pytest.raises(UnreadableEntry):
            Story().enter(replace(payload, body=payload.body + rest))


def test_while_slots_move_the_number_of_replicas_stays() -> None:
    story = a_fourth_node()
    story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    assert StatusCode.STILL_EXECUTING_STATUS == story.enter(replicas_payload(4))
    assert 3 == story.state.table.replica_num


def test_an_old_copy_of_a_disk_shows_by_its_start() -> None:
    story = Story(1, 2)
    assert 200 == story.start(1, 1)
    assert 200 == story.start(1, 2, random=8)
    assert 200 == story.start(1, 2, random=8)  # the same once more
    assert 303 == story.start(1, 2, random=9)  # two starts with one count: copies
    assert 303 == story.start(1, 1)
    assert 303 == story.start(5, 1)  # a stranger
    assert Start(2, 8) == story.state.start_of(NodeId(1))


def test_adding_and_removing_is_recorded() -> None:
    story = Story(1, 2, 3)
    assert 303 == story.enter(remove_node_payload(node(1)))  # three replicas need three nodes
    assert 200 == story.enter(add_node_payload(node(4)))
    assert 200 == story.enter(add_node_payload(node(4)))
    assert 303 == story.enter(add_node_payload(replace(node(4), ip="10.0.0.9")))
    assert node(4) == story.state.node(NodeId(4))
    assert 303 == story.enter(remove_node_payload(node(9)))
    story.members(Membership(ids(1, 2, 3), learners=ids(4)))
    assert 200 == story.enter(remove_node_payload(node(4)))
    assert ids(4) == story.state.roster.leaving


def test_a_removed_node_can_never_be_added_again() -> None:
    story = Story(1, 2, 3)
    story.enter(add_node_payload(node(4)))
    story.members(Membership(ids(1, 2, 3), learners=ids(4)))
    story.start(4, 1)
    story.members(Membership(ids(1, 2, 4), outgoing=ids(1, 2, 3)))
    assert frozenset() == story.state.tombstones  # a joint change is half way
    story.members(Membership(ids(1, 2, 3)))
    assert ids(4) == story.state.tombstones
    assert None is story.state.node(NodeId(4))
    assert None is story.state.start_of(NodeId(4))
    assert 303 == story.enter(add_node_payload(node(4)))


@pytest.mark.parametrize(
    "payload",
    [
        Payload(99, b"whatever"),
        Payload(EntryKind.CLOSE_FILE, b""),
        Payload(EntryKind.PHYSICAL_PLAN, b""),
        Payload(EntryKind.PHYSICAL_PLAN, b"\x03\x7f\xff\xff\xffroot.a"),
        Payload(EntryKind.PHYSICAL_PLAN, b"\x03\x00\x00\x00\x02\xff\xff"),
        Payload(EntryKind.PHYSICAL_PLAN, b"\x03\x00\x00\x00\x06root.abc"),
        Payload(EntryKind.ADD_NODE, b"\x00"),
        Payload(EntryKind.REPLICAS, b"\x00\x01"),
        Payload(EntryKind.NODE_STARTED, bytes(19)),
        Payload(EntryKind.MEMBERSHIP, b"\x00"),
    ],
)
def test_an_entry_that_cannot_be_decoded_is_not_skipped(payload: Payload) -> None:
    with pytest.raises(UnreadableEntry):
        Story(1, 2, 3).enter(payload)


@pytest.mark.parametrize(
    ("payload", "code"),
    [
        (Payload(EntryKind.PHYSICAL_PLAN, encode_plan(InsertPlan(1, "root.a.d", (), ()))), 703),
        (replicas_payload(0), 303),
        (replicas_payload(4), 303),
    ],
)
def test_an_entry_that_cannot_be_applied_has_an_outcome_and_changes_nothing(payload: Payload, code: int) -> None:
    story = Story(1, 2, 3)
    before = story.state
    assert code == story.enter(payload)
    assert before == replace(story.state, applied=before.applied)


@given(st.integers(0, 30), st.binary(max_size=60))
def test_an_entry_that_the_leader_can_decode_stops_no_node(kind: int, body: bytes) -> None:
    try:
        decode_change(kind, body)
    except MalformedInput:
        with pytest.raises(UnreadableEntry):
            MetaState().apply(Entry(1, 9, kind, body))
        return
    for state in (MetaState(), Story(1, 2, 3).state):
        after, outcome = state.apply(Entry(1, 9, kind, body))
        assert 9 == after.applied
        assert outcome is None or isinstance(outcome.code, StatusCode)


def busy_story() -> Story:
    story = Story(1, 2, 3, -5)
    story.set("root.b")
    story.set("root.a.é")
    story.start(1, 4, random=-(2**63))
    story.enter(add_node_payload(node(9)))
    story.enter(add_node_payload(node(8)))
    story.members(Membership(ids(1, 2, 3, -5), learners=ids(8, 9)))
    story.members(Membership(ids(1, 2, 3, -5), learners=ids(9)))
    story.members(Membership(ids(1, 2, 3, -5, 9)))
    story.enter(report_payload(NodeId(3), 7, ids(3, 9, -5)))
    story.enter(remove_node_payload(node(-5), is_urgent=True))
    story.enter(add_node_payload(node(7)))
    return story


def test_a_snapshot_carries_everything() -> None:
    for story in (Story(), Story(1), busy_story()):
        assert story.state == decode_state(encode_state(story.state))


def test_equal_states_give_equal_bytes() -> None:
    assert encode_state(busy_story().state) == encode_state(busy_story().state)


def test_a_damaged_snapshot_is_refused() -> None:
    data = encode_state(busy_story().state)
    for length in range(len(data)):
        with pytest.raises(MalformedInput):
            decode_state(data[:length])
    with pytest.raises(MalformedInput):
        decode_state(data + b"\0")
    for position in range(len(data)):
        damaged = bytearray(data)
        damaged[position] ^= 0x81
        try:
            decode_state(bytes(damaged))
        except MalformedInput:
            continue  # anything else would be a defect; some damage gives another state


def test_the_header_of_a_group_is_asked_first() -> None:
    story = Story(1, 2, 3)
    assert [2, 1, 3] == [member.identifier for member in story.state.members_of(NodeId(2))]


# -- moves of slots ----------------------------------------------------------------------------------------------------


def a_fourth_node(*, joined: bool = True) -> Story:
    """Three initial members, and a fourth node that owns no slot yet."""
    story = Story(1, 2, 3)
    assert 200 == story.enter(add_node_payload(node(4)))
    assert 200 == story.members(Membership(ids(1, 2, 3), ids(4)))
    if joined:
        assert 200 == story.members(Membership(ids(1, 2, 3, 4)))
    return story


def test_a_flip_gives_the_slots_to_the_target_and_the_move_is_kept_until_both_groups_report_its_end() -> None:
    story = a_fourth_node()
    assert 200 == story.enter(intend_payload(GroupId(1), GroupId(4), [3, 4, 5]))
    assert 200 == story.enter(progress_payload(MetaStep.COPIED, 1))
    assert 1 == story.state.table.header_of(4)
    assert 200 == story.enter(progress_payload(MetaStep.FLIP, 1))
    assert [4, 4, 4] == [story.state.table.header_of(slot) for slot in (3, 4, 5)]
    assert story.state.applied == story.state.table.meta_index
    story.enter(progress_payload(MetaStep.ENDED, 1, GroupId(4)))
    assert story.state.moves.record(1) is not None
    story.enter(progress_payload(MetaStep.ENDED, 1, GroupId(1)))
    assert story.state.moves.record(1) is None


def test_the_first_of_flip_and_abort_decides() -> None:
    story = a_fourth_node()
    story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    story.enter(progress_payload(MetaStep.ABORT, 1))
    story.enter(progress_payload(MetaStep.FLIP, 1))
    assert 1 == story.state.table.header_of(3)
    story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    story.enter(progress_payload(MetaStep.FLIP, 2))
    story.enter(progress_payload(MetaStep.ABORT, 2))
    assert 4 == story.state.table.header_of(3)


def test_a_group_can_only_end_a_decided_move_of_its_own() -> None:
    story = a_fourth_node()
    story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    story.enter(progress_payload(MetaStep.ENDED, 1, GroupId(1)))
    story.enter(progress_payload(MetaStep.ABORT, 1))
    story.enter(progress_payload(MetaStep.ENDED, 1, GroupId(2)))
    assert frozenset() == story.state.moves.record(1).ended


def test_slots_move_only_from_their_owner_to_a_group_that_stays() -> None:
    story = a_fourth_node()
    before = story.state.moves
    assert 303 == story.enter(intend_payload(GroupId(2), GroupId(4), [3]))
    assert 303 == story.enter(intend_payload(GroupId(1), GroupId(9), [3]))
    assert 303 == story.enter(intend_payload(GroupId(1), GroupId(4), [100]))
    assert 200 != story.enter(intend_payload(GroupId(1), GroupId(1), [3]))
    assert 200 == story.enter(remove_node_payload(node(4), is_urgent=True))
    assert 303 == story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    assert before == story.state.moves


def test_a_slot_moves_again_only_when_its_last_move_is_decided() -> None:
    story = a_fourth_node()
    story.enter(intend_payload(GroupId(1), GroupId(4), [3, 4]))
    assert 200 != story.enter(intend_payload(GroupId(1), GroupId(2), [4, 5]))
    story.enter(progress_payload(MetaStep.FLIP, 1))
    assert 200 == story.enter(intend_payload(GroupId(4), GroupId(2), [4]))


def test_a_removal_waits_for_moves_unless_it_is_urgent() -> None:
    story = a_fourth_node()
    for header in (1, 2, 3, 4):
        wanted = story.state.roster.wanted_members(NodeId(header))
        story.enter(report_payload(NodeId(header), 5, wanted))
    story.enter(intend_payload(GroupId(1), GroupId(4), [3]))
    assert StatusCode.STILL_EXECUTING_STATUS == story.enter(remove_node_payload(node(2)))
    assert 200 == story.enter(remove_node_payload(node(2), is_urgent=True))


def test_a_snapshot_carries_the_moves_and_one_of_another_version_is_refused() -> None:
    story = a_fourth_node()
    story.enter(intend_payload(GroupId(1), GroupId(4), [3, 9]))
    story.enter(progress_payload(MetaStep.COPIED, 1))
    assert story.state == decode_state(encode_state(story.state))
    with pytest.raises(MalformedInput, match="version 2"):
        decode_state((2).to_bytes(4) + encode_state(story.state)[4:])


def test_the_first_tag_keys_of_each_size_get_a_path_and_go_with_its_database() -> None:
    story = Story(1)
    for path, *keys in (("root.a.m", "zone"), ("root.a.m", "host"), ("root.a.m", "host", "zone"), ("root.ab.m", "x")):
        assert 200 == story.enter(Payload(EntryKind.TAG_KEYS, encode_path_keys((path, tuple(keys)))))
    assert (("root.a.m", ("host", "zone")), ("root.a.m", ("zone",))) == story.state.tag_keys.below("root.a")
    assert story.state == decode_state(encode_state(story.state))
    assert (200, 200) == (story.set("root.a"), story.delete("root.a"))
    assert (("root.ab.m", ("x",)),) == story.state.tag_keys.entries


def test_a_time_to_live_belongs_to_a_database_and_travels_with_the_snapshot() -> None:
    story = Story(1)

    def set_ttl(path: str, ttl_ms: int | None) -> int:
        return story.enter(Payload(EntryKind.PHYSICAL_PLAN, encode_plan(SetTtlPlan(path, ttl_ms))))

    assert 303 == set_ttl("root.b", 5)
    assert (200, 200) == (story.set("root.b"), story.set("root.a"))
    assert (200, 200, 200) == (set_ttl("root.b", 5), set_ttl("root.a", 0), set_ttl("root.b", 7))
    assert (("root.a", 0), ("root.b", 7)) == story.state.ttls.entries
    assert story.state == decode_state(encode_state(story.state))
    assert (200, 200) == (set_ttl("root.a", None), story.delete("root.b"))
    assert () == story.state.ttls.entries
