"""The bytes of deletions with listed time ranges in the formats 13 and 14. Never change them."""

import json
import tracemalloc
from dataclasses import replace

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads import pipes
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest, framed, unframed
from iotdb_cluster.types.formats import FORMAT_13, FORMAT_14
from iotdb_cluster.types.plans import DeleteTimesPlan
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan, listed_deletes

SPANS = SpanList.of([(3, 3), (5, 40)])
HEAD = "63 00000001 61 00000001 74 00000001 00000001 64 00000001 00000001 76"


def test_plan():
    plan = DeleteTimesPlan("a", (DeletedTimes("d", ("v",), SPANS),), "t")
    data = bytes.fromhex(f"{HEAD} 00000004 {3:016x} {3:016x} {5:016x} {40:016x}")
    assert (plan, data) == (decode_plan(data), encode_plan(plan))


@pytest.mark.parametrize("bounds", [(), (3,), (4, 3), (3, 5, 5, 6)])
def test_a_plan_with_invalid_ranges_is_refused(bounds):
    with pytest.raises(MalformedInput):
        decode_plan(bytes.fromhex(f"{HEAD} {len(bounds):08x}" + "".join(f"{bound:016x}" for bound in bounds)))


def test_manifest():
    manifest = Manifest(deletions=(Deletion(1, "root.a.d.v", 40, 3, listed=SPANS),), next_deletion=2)
    assert [[1, "root.a.d.v", 40, 3, None, [], [3, 0, 2, 35]]] == json.loads(unframed(manifest.encode())[1])[
        "deletions"
    ]
    assert manifest == Manifest.decode(manifest.encode())


def of_many_series(names, spans=SPANS):
    first, last = spans.bounds[0], spans.bounds[-1]
    return tuple(Deletion(at, f"root.a.d.{name}", last, first, listed=spans) for at, name in enumerate(names, 1))


@pytest.mark.parametrize(("number", "repeated"), [(FORMAT_13, "[3, 0, 2, 35]"), (FORMAT_14, '"same"')])
def test_manifest_whose_series_share_a_list(number, repeated):
    deletions = (
        *of_many_series("vw"),
        Deletion(3, "root.a", 1),
        Deletion(4, "root.a.e", 4, 4, listed=SpanList.of([(4, 4)])),
    )
    manifest = Manifest(deletions=deletions, next_deletion=5, format=number)
    text = (
        '{"covered": [0, 0], "context": "", "next": [1, 1, 5, 1], "deletions": '
        f'[[1, "root.a.d.v", 40, 3, null, [], [3, 0, 2, 35]], [2, "root.a.d.w", 40, 3, null, [], {repeated}], '
        '[3, "root.a", 1], [4, "root.a.e", 4, 4, null, [], [4, 0]]], '
        f'"ended_moves": [], "format": {number}, "storage_groups": []}}\n'
    )
    assert framed(2, [text]) == manifest.encode()
    decoded = Manifest.decode(manifest.encode())
    assert manifest == decoded
    assert decoded.deletions[0].listed is decoded.deletions[1].listed
    content = MoveContent.decode(MoveContent.of(manifest).encode())
    assert (deletions, True) == (content.deletions, f"{repeated}]".encode() in content.encode())


def test_the_first_list_of_a_manifest_cannot_be_the_same():
    text = unframed(Manifest(deletions=of_many_series("v")).encode())[1].decode()
    with pytest.raises(MalformedInput):
        Manifest.decode(framed(2, [text.replace("[3, 0, 2, 35]", '"same"')]))


def test_a_name_that_looks_like_a_deletion_stays_as_it_is():
    name = '`[1, "root.a", 40, 3, null, [], [3, 0, 2, 35]]\\`'
    manifest = Manifest(
        deletions=tuple(replace(each, buckets=frozenset({1, 7})) for each in of_many_series([name] * 3))
    )
    assert manifest == Manifest.decode(manifest.encode())


def test_a_manifest_of_format_13_is_written_and_read_with_one_copy_of_its_bytes():
    spans = SpanList.of((time, time) for time in range(0, 2_000_000, 1_000))
    manifest = Manifest(deletions=of_many_series([f"s{number}" for number in range(1_000)], spans), format=FORMAT_13)
    tracemalloc.start()
    try:
        data = manifest.encode()
        assert manifest == Manifest.decode(data)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert 18_000_000 < len(data) < peak_bytes < 1.2 * len(data)
    assert len(replace(manifest, format=FORMAT_14).encode()) < 100_000


def removals_in(data):
    return pipes.read_removals(PayloadReader(pipes.compressed(data), "removals"))


def test_removals_of_a_pipe():
    removals = (DeletedTimes(".d", ("v", "w"), SPANS),)
    names, bounds = (
        "0f0002 0b 00000002 00000001 76 00000001 77",
        f"0b0003 00000020 {3:016x} {3:016x} {5:016x} {40:016x}",
    )
    data = bytes.fromhex(f"ffffffff 00000001 0b0001 00000002 2e64 {names} {bounds} 00")
    assert (removals, pipes.compressed(data)) == (removals_in(data), pipes.encode_removals(removals))


def test_removals_between_a_pipe_and_release_0_13():
    removals = (DeletedTimes(".d", ("v",), SpanList.of([(5, 40)])),)
    data = bytes.fromhex(f"00000001 00000002 2e64 00000001 76 {5:016x} {40:016x}")
    assert (removals, pipes.compressed(data)) == (removals_in(data), pipes.encode_single_removals(removals))


@pytest.mark.parametrize(
    "removal", [DeletedTimes(".d", ("v", "v"), SPANS), DeletedTimes(".d", ("v",), SpanList.of([(4, 3)]))]
)
def test_invalid_removals_are_refused(removal):
    with pytest.raises(MalformedInput):
        pipes.read_removals(PayloadReader(pipes.encode_removals([removal]), "removals"))


def test_span_of_a_backlog():
    span = MarkedSpan(3, 40, '+root.a.d.*\n[["root.a.d",["v","w"],[3,0,2,35]]]')
    assert [span] == listed_deletes([DeletedTimes("root.a.d", ("v", "w"), SPANS)])
    assert [MarkedSpan(3, 3), MarkedSpan(5, 9)] == span.listed_in("root.a.d.w", 0, 9)
