"""Entries as an append carries them: a chain or nothing."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.entries import decode_chain, encode_chain
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId
from tests.protocol.payloads.by_hand import encode_entry
from tests.protocol.wire import strategies

EMPTY = EntryKind.EMPTY_CONTENT


def chain(*entries: Entry, prev: EntryId = BEFORE_FIRST) -> list[bytes]:
    """Entries, each with the identity of the one before it."""
    encoded = []
    for entry in entries:
        encoded.append(encode_entry(entry, prev))
        prev = entry.id
    return encoded


def test_a_chain_is_read_with_what_stands_before_it() -> None:
    entries = (Entry(3, 8, EMPTY, b""), Entry(3, 9, EntryKind.PHYSICAL_PLAN, b"plan"), Entry(5, 10, 17, b"own"))
    assert (EntryId(2, 7), entries) == decode_chain(chain(*entries, prev=EntryId(2, 7)))


def test_the_first_entry_of_a_data_group_may_have_term_zero() -> None:
    bootstrap = Entry(0, 1, EntryKind.MEMBERSHIP, b"members")
    assert (BEFORE_FIRST, (bootstrap,)) == decode_chain(chain(bootstrap))


NO_CHAINS: dict[str, tuple[list[bytes], str]] = {
    "nothing": ([], "without entries"),
    "a gap": (chain(Entry(1, 1, EMPTY, b"")) + chain(Entry(1, 3, EMPTY, b""), prev=EntryId(1, 2)), "no chain"),
    "an entry that does not count on": (chain(Entry(1, 5, EMPTY, b""), prev=EntryId(1, 3)), "no chain"),
    "the same entry again": (chain(Entry(1, 1, EMPTY, b"")) * 2, "no chain"),
    "another term before": (
        chain(Entry(1, 1, EMPTY, b"")) + chain(Entry(3, 2, EMPTY, b""), prev=EntryId(2, 1)),
        "no chain: entry 2 of term 3 names 1 of term 2 as the one before it, which is 1 of term 1",
    ),
    "a term that goes back": (chain(Entry(2, 1, EMPTY, b""), Entry(1, 2, EMPTY, b"")), "no chain"),
    "what precedes no log": (chain(Entry(0, 0, EMPTY, b""), prev=EntryId(-1, -1)), "after index -1"),
    "an unknown kind": (chain(Entry(1, 1, 99, b"")), "unknown log type 99"),
    "half an entry": ([chain(Entry(1, 1, EMPTY, b""))[0][:20]], "a log entry of 20 bytes"),
}


@pytest.mark.parametrize("name", NO_CHAINS)
def test_entries_that_are_no_chain_are_refused_as_a_whole(name: str) -> None:
    entries, why = NO_CHAINS[name]
    with pytest.raises(MalformedInput, match=why):
        decode_chain(entries)


def test_an_unknown_log_type_is_named() -> None:
    for kind in {*range(256)} - {int(kind) for kind in EntryKind}:
        with pytest.raises(MalformedInput, match=f"unknown log type {kind}$"):
            decode_chain([bytes((kind,)) + bytes(32)])


@settings(max_examples=50)
@given(strategies.identities, st.lists(strategies.entries, max_size=4))
def test_each_entry_is_written_with_the_one_before_it(prev: EntryId, entries: list[Entry]) -> None:
    assert chain(*entries, prev=prev) == encode_chain(prev, entries)
