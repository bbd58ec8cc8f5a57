"""The bytes of the records of renames, which different releases must share. Never change them."""

import pytest

from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.pipes.deletes import PipeDeletes
from iotdb_cluster.cluster.metagroup.renames import (
    Hold,
    OldSeriesCopied,
    Rename,
    RenameBegun,
    RenameEnded,
    Renames,
    RenamesHeld,
    RenamesReleased,
    rename_payload,
)
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse, ResultColumn
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.plans import DeleteTimeseriesPlan

A, B = "00000006 726f6f742e61", "00000006 726f6f742e62"
SEVEN, NINE = "0000000000000007", "0000000000000009"
PAIR, PAIRS = PathPair("root.a", "root.b", "q"), f"0c 00000001 0b0001 {A} 0b0002 {B} 0b0003 00000001 71 00"
HOLD, HOLD_BYTES = Hold("t", 9), f"0b0001 00000001 74 0a0002 {NINE} 00"


@pytest.mark.parametrize(
    ("change", "body"),
    [
        (
            RenameBegun("root.a", "root.b", 9, (PAIR,), 7),
            f"00 0b0001 {A} 0b0002 {B} 0a0003 {NINE} 0f0004 {PAIRS} 0a0005 {SEVEN} 00",
        ),
        (RenamesHeld((7,), HOLD), f"01 0f0001 0a 00000001 {SEVEN} 0c0002 {HOLD_BYTES} 00"),
        (RenamesReleased("t"), "02 0b0001 00000001 74 00"),
        (OldSeriesCopied(7), f"03 0a0001 {SEVEN} 00"),
        (RenameEnded(7), f"04 0a0001 {SEVEN} 00"),
    ],
)
def test_an_entry(change, body):
    payload = rename_payload(change)
    assert (47, bytes.fromhex(body)) == (payload.kind, payload.body)
    assert change == decode_change(47, payload.body)


def test_the_plan_that_deletes_the_old_series():
    plan, data = DeleteTimeseriesPlan("root.a", watch="t", is_renamed=True), bytes.fromhex(f"66 {A} 00000001 74")
    assert (data, plan) == (encode_plan(plan), decode_plan(data))


def test_the_renames_of_a_pipe():
    record, data = PipeDeletes("root.a", renames=(PAIR,)), bytes.fromhex(f"0b0001 {A} 0f0003 {PAIRS} 00")
    assert (data, record) == (encode_record(record), decode_message(PipeDeletes, data))


def test_an_unknown_step_is_refused():
    with pytest.raises(MalformedInput, match="not a step of a rename"):
        decode_change(47, b"\x05\x00")


def test_the_section_of_a_meta_snapshot():
    rename = Rename(7, 9, "root.a", "root.b", (PAIR,), (HOLD,))
    state = MetaState(renames=Renames((rename,), (rename,), 9, 7))
    fields = f"0a0001 {SEVEN} 0a0002 {NINE} 0b0003 {A} 0b0004 {B} 0f0005 {PAIRS} 0f0006 0c 00000001 {HOLD_BYTES}"
    renames = f"0c 00000001 {fields} 00"
    section = bytes.fromhex(f"0f0001 {renames} 0f0002 {renames} 0a0003 {NINE} 0a0004 {SEVEN} 00")
    encoded = encode_state(MetaState()) + b"\0\0\0\x07renames" + len(section).to_bytes(4) + section
    assert (encoded, state) == (encode_state(state), decode_state(encoded))


@pytest.mark.parametrize(
    ("message", "fields"),
    [
        (
            RenameRequest(RenameAction.BEGIN, pairs=(PAIR,), rename_id=7, revision=9),
            f"080001 0000000a 0f0009 {PAIRS} 0a000a {SEVEN} 0a000b {NINE} 00",
        ),
        (
            RenameResponse(rename_id=7, revision=9, is_outdated=True, pipes=("root.a",), idle_pipes=("root.b",)),
            f"0a0006 {SEVEN} 0a0007 {NINE} 020008 01 0f0009 0b 00000001 {A} 0f000a 0b 00000001 {B} 00",
        ),
        (
            RenameRequest(RenameAction.LIST_RESULT_COLUMNS, query="root.a", schemas=b"root.b"),
            f"080001 00000014 0b0014 {A} 0b0015 {B} 00",
        ),
        (
            RenameResponse(columns=(ResultColumn("root.a", ("root.b",), ("root.b",)),), keeps_devices_apart=True),
            f"0f0014 0c 00000001 0b0001 {A} 0f0002 0b 00000001 {B} 0f0003 0b 00000001 {B} 00 020015 01 00",
        ),
    ],
)
def test_a_message_of_the_command(message, fields):
    data = bytes.fromhex(fields)
    assert (data, message) == (encode_record(message), decode_message(type(message), data))
