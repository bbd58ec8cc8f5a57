"""The bytes of format 9 that no fixture has, because they need a limit, a damage or a lost disk. Never change them."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord, RangesChanged, SeriesTimes
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryAdvanced,
    IncompleteRangesChanged,
    RunNotes,
)
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeyChanges
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, text
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, NamedSeries
from iotdb_cluster.types.replacements import AutomaticReplacement
from iotdb_cluster.types.spans import MarkedSpan, SpanKind
from tests.apps.pipe.samples import OPTIONS

QUERY = ContinuousQuery("q", "text", "root", b"", "Z", 5, 0, (), ())


def with_section(state, name, content):
    """The state that a snapshot with one more section has. It must give the same bytes again."""
    data = encode_state(state) + text(name) + blob(bytes.fromhex(content))
    decoded = decode_state(data)
    assert data == encode_state(decoded)
    return decoded


def test_waiting_results():
    record = "0f0001 0b 00000001 00000001 64  0a0002 0000000000000003  0b0003 00000001 72  00"
    waiting = WaitingResults(("d",), 3, "r")
    head = "1b 00000001 71 0000000000000005 0000000000000002 0000000000000009 01 00000000"
    data = bytes.fromhex(f"{head} 0000000000000008 00000000 00000000 00000000 0000000000000007 {record}")
    step = ContinuousQueryAdvanced("q", 5, 2, 9, True, "", RunNotes(8), deferred_from=7, waiting=waiting)
    assert (step, data) == (decode_change(EntryKind.CONTINUOUS_QUERY, data), step.encode())

    state = replace(MetaState(), continuous_queries=ContinuousQueries((QUERY,)))
    state = with_section(state, "waiting results", f"00000001 0b0001 00000001 71 0c0002 {record} 00")
    assert (QUERY._replace(waiting=waiting),) == state.continuous_queries.queries


def test_named_deletes():
    named = NamedSeries("p", matches_below=False, by_alias=True)
    for plan, data in (
        (DeletePlan(7, "a", 3, named), "5e 00000001 61 0000000000000003 0000000000000007 00000001 70 00 01"),
        (DeleteTimeseriesPlan("a", named), "5f 00000001 61 00000001 70 00 01"),
    ):
        assert (plan, bytes.fromhex(data)) == (decode_plan(bytes.fromhex(data)), encode_plan(plan))
    assert [SpanKind.WRITE, SpanKind.SOME_DELETES, SpanKind.EXACT_DELETE, SpanKind.DROPPED_SERIES] == [
        MarkedSpan(1, 2, deleted).kind for deleted in ("", "root.a", "=root.a", "-root.a")
    ]

    span = "0a0001 0000000000000001 0a0002 0000000000000002 0b0003 00000002 3d70 00"
    state = replace(MetaState(), pipes=Pipes((Pipe(OPTIONS._replace(name="p"), "sender", 0),)))
    state = with_section(state, "named deletes", f"00000001 0b0001 00000001 70 0f0002 0c 00000001 {span} 00")
    assert (MarkedSpan(1, 2, "=p"),) == state.pipes.named("p").deletes


def test_incomplete_ranges():
    times = "0b0001 00000004 726f6f74 0a0002 0000000000000001 0a0003 0000000000000002"
    record = f"0b0001 00000001 64 0b0002 00000001 ff 020003 01 0f0004 0c 00000001 {times} 020004 01 00"
    record += f" 0f0005 0c 00000001 {times} 020005 01 00 00"
    plain = SeriesTimes("root", 1, 2)
    expected = IncompleteRecord("d", b"\xff", True, (replace(plain, is_cut=True),), (replace(plain, is_deleted=True),))
    assert (expected,) == with_section(
        MetaState(), "incomplete ranges", f"00000001 {record}"
    ).continuous_queries.incomplete

    added = f"0f0002 0c 00000001 {record}"
    data = bytes.fromhex(
        f"1c 0b0001 00000001 64 {added} 0f0003 0c 00000001 {times} 00 0f0004 0b 00000001 00000001 ee 00"
    )
    step = IncompleteRangesChanged(RangesChanged("d", (expected,), (plain,), (b"\xee",)))
    assert (step, data) == (decode_change(EntryKind.CONTINUOUS_QUERY, data), step.encode())


@pytest.mark.parametrize(
    ("cause", "number"),
    [(LossCause.DELETE_UNCLEAR, "1b"), (LossCause.DELETE_OF_ONLY_COPY, "1c"), (LossCause.POINTS_MISSING, "3c")],
)
def test_the_causes_of_losses_keep_their_numbers(cause, number):
    data = bytes.fromhex(f"00000001 71 {number} 00000001 74 0000000000000001 0000000000000002")
    loss = Loss("q", cause, "t", 1, 2)
    assert (loss, data) == (Loss.read(PayloadReader(data, "a loss")), loss.encode())


def test_tag_key_changes():
    record = "0b0001 00000001 70 0f0002 0b 00000001 00000001 6b 00"
    data = bytes.fromhex(f"0f0001 0c 00000001 {record} 0f0002 0c 00000001 {record} 00")
    step = TagKeyChanges.of(claimed=[("p", ("k",))], freed=[("p", ("k",))])
    assert (step, Payload(44, data)) == (decode_change(44, data), step.payload())


def test_replacements():
    record = "0b0001 00000001 61 0a0002 0000000000000002 0a0003 0000000000000003 00"
    replacement = AutomaticReplacement("a", 2, 3)
    assert (replacement,) == with_section(MetaState(), "replacements", f"00000001 {record}").replacements.unconfirmed
    data = bytes.fromhex(f"0f0001 0c 00000001 {record} 0f0002 0c 00000001 {record} 00")
    step = ReplacementStep((replacement,), (replacement,))
    assert (step, Payload(43, data)) == (decode_change(43, data), step.payload())
