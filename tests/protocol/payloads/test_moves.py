"""What moves write into logs and snapshots comes back as it was, and nothing else is taken."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.moves import (
    GroupStep,
    Intent,
    MetaStep,
    Progress,
    adoption_payload,
    encode_book,
    encode_group_slots,
    in_slots,
    install_in,
    intend_payload,
    named_slots,
    progress_payload,
    read_adoption,
    read_book,
    read_group_slots,
    read_meta_step,
    read_step,
    step_payload,
)
from iotdb_cluster.protocol.payloads.reader import PayloadReader, i32
from iotdb_cluster.topology.moves import Adoption, Decision, GroupSlots, MoveBook, MoveStep
from iotdb_cluster.types.entries import EntryKind
from iotdb_cluster.types.identity import META_GROUP, GroupId

A, B = GroupId(11), GroupId(-7)
slots = st.sets(st.integers(0, 9_999), min_size=1, max_size=60).map(lambda found: tuple(sorted(found)))


@settings(max_examples=50)
@given(slots)
def test_an_intent_comes_back(moved: tuple[int, ...]) -> None:
    payload = intend_payload(A, B, reversed(moved))
    assert EntryKind.MOVE_STEP == payload.kind
    assert Intent(A, B, moved) == read_meta_step(PayloadReader(payload.body, "test"))


@pytest.mark.parametrize("step", [MetaStep.COPIED, MetaStep.FLIP, MetaStep.ABORT, MetaStep.ENDED])
def test_every_other_step_of_the_meta_log_comes_back(step: MetaStep) -> None:
    group = B if step is MetaStep.ENDED else META_GROUP
    reader = PayloadReader(progress_payload(step, 1 << 40, group).body, "test")
    assert Progress(step, 1 << 40, group) == read_meta_step(reader)
    reader.expect_end()


@pytest.mark.parametrize("step", list(MoveStep))
@settings(max_examples=20)
@given(moved=slots, content=st.binary(max_size=40))
def test_every_step_comes_back_and_an_install_with_its_content(
    step: MoveStep, moved: tuple[int, ...], content: bytes
) -> None:
    brings = step is MoveStep.INSTALL
    entered = GroupStep(step, 3, moved, 77 if brings else 0, content if brings else b"")
    payload = step_payload(entered)
    assert entered == read_step(payload.body)
    assert brings == install_in(payload.kind, payload.body)
    for cut in range(len(payload.body)):
        with pytest.raises(MalformedInput):
            read_step(payload.body[:cut])
    with pytest.raises(MalformedInput):
        read_step(payload.body + b"\0")


@settings(max_examples=60)
@given(st.lists(st.tuples(st.sampled_from(list(MoveStep)), st.integers(1, 9), slots), max_size=8), slots)
def test_the_slots_of_a_group_come_back(
    steps: list[tuple[MoveStep, int, tuple[int, ...]]], own: tuple[int, ...]
) -> None:
    held = GroupSlots.bootstrapped(own)
    for step, move, moved in steps:
        held, _ = held.after(step, move, moved)
    reader = PayloadReader(encode_group_slots(held), "test")
    assert held == read_group_slots(reader)
    reader.expect_end()


def test_a_book_comes_back() -> None:
    book = MoveBook().plan(A, B, [1, 2, 5]).plan(B, A, [7]).plan(A, B, [9])
    book = book.report_copied(1).decide(1, Decision.FLIPPED).report_ended(1, B).decide(2, Decision.ABORTED)
    reader = PayloadReader(encode_book(book), "test")
    assert book == read_book(reader)
    reader.expect_end()


@pytest.mark.parametrize("body", [b"", b"\x09" + bytes(8), b"\x01" + bytes(8) + b"\x7f\xff\xff\xff"])
def test_an_invalid_step_is_refused(body: bytes) -> None:
    with pytest.raises(MalformedInput):
        read_meta_step(PayloadReader(body, "test"))


def test_an_impossible_run_of_slots_reserves_no_memory() -> None:
    data = b"\0" + i32(1) + i32(0) + i32(2_000_000_000) + bytes(10)
    with pytest.raises(MalformedInput):
        read_group_slots(PayloadReader(data, "test"))


def test_an_adoption_comes_back_and_no_part_of_it_is_taken() -> None:
    adoption = Adoption(1, ("root.a", "root.b"), (10_120, 10_121, 10_300))
    body = adoption_payload(adoption).body
    assert adoption == read_adoption(body)
    for bad in [*(body[:length] for length in range(len(body))), body + b"\0"]:
        with pytest.raises(MalformedInput):
            read_adoption(bad)


def test_a_group_adopts_each_database_once_and_in_order() -> None:
    bootstrapped, first = GroupSlots.bootstrapped([5]), Adoption(0, ("root.a",), (10_000, 10_001))
    assert bootstrapped == bootstrapped.after_adoption(Adoption(1, ("root.b",), (10_120,)))
    released, _ = bootstrapped.after_adoption(first).after(MoveStep.RELEASE, 1, [10_001])
    assert released == released.after_adoption(first)
    both = released.after_adoption(Adoption(0, ("root.a", "root.b"), (10_000, 10_001, 10_002, 10_120)))
    assert ([10_000], [10_120]) == (both.served("root.a"), both.served("root.b"))
    assert both == read_group_slots(PayloadReader(encode_group_slots(both), "test"))
    assert {0, 119} == both.slot_map.buckets_in("root.b", [5, 10_119, 10_120, 10_239, 10_240])
    assert None is both.slot_map.buckets_in("root.c", [5])


def test_a_plan_names_only_slots_of_buckets() -> None:
    assert b"plan" == in_slots([9_999], b"plan")
    assert ((), b"plan") == named_slots(b"plan")
    assert ((10_000, 10_007), b"plan") == named_slots(in_slots([10_007, 3, 10_000], b"plan"))
    with pytest.raises(MalformedInput):
        named_slots(in_slots([10_000], b"")[:-1])
