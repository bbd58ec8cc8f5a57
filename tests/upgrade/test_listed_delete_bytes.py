"""The bytes of deletions with listed time ranges in format 13, which compaction soon ends. Never change them."""

import json

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest, unframed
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


def test_span_of_a_backlog():
    span = MarkedSpan(3, 40, '+root.a.d.*\n[["root.a.d",["v","w"],[3,0,2,35]]]')
    assert [span] == listed_deletes([DeletedTimes("root.a.d", ("v", "w"), SPANS)])
    assert [MarkedSpan(3, 3), MarkedSpan(5, 9)] == span.listed_in("root.a.d.w", 0, 9)
