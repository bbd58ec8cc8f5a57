"""The bytes of watches in format 13, which exist only while a statement runs. Never change them."""

import json

import pytest

from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest, unframed
from iotdb_cluster.storage.timeseries.watches import Watch, WatchedSeries, Watches
from iotdb_cluster.types.plans import DeleteTimeseriesPlan, WatchedBlockPlan, WatchPlan, WatchStep
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import block


@pytest.mark.parametrize(
    ("plan", "data"),
    [
        (
            WatchPlan("a", WatchStep.BEGIN_EXCLUSIVE, "t", ("p",), 3, 7),
            "61 00000001 61 01 00000001 74 0000000000000003 0000000000000007 00000001 00000001 70",
        ),
        (DeleteTimeseriesPlan("a", watch="t"), "64 00000001 61 00000001 74"),
    ],
)
def test_plans(plan, data):
    assert (plan, bytes.fromhex(data)) == (decode_plan(bytes.fromhex(data)), encode_plan(plan))
    assert {"BEGIN": 0, "BEGIN_EXCLUSIVE": 1, "END": 2, "SEAL": 3} == {step.name: step.value for step in WatchStep}


def test_a_watched_block_is_a_block_and_a_token():
    plain = block("root.a", [("root.a.d", 1, {("v", DataType.INT32): 5})])
    data = b"\x62" + encode_plan(plain)[1:] + bytes.fromhex("00000001 74")
    assert data == encode_plan(WatchedBlockPlan("root.a", plain.block, "t")) == encode_plan(decode_plan(data))


def test_manifest():
    watches = Watches((Watch("t", WatchedSeries(("root.a.d",)), 3, 7, frozenset({"root.a.d.e"})),), "s")
    manifest = Manifest(databases=(DatabaseContent("root.a", watches=watches),))
    stored = {"path": "root.a", "files": [], "watches": [["t", ["root.a.d"], 3, 7, ["root.a.d.e"]]], "sealed_by": "s"}
    assert [stored] == json.loads(unframed(manifest.encode())[1])["storage_groups"]
    assert manifest == Manifest.decode(manifest.encode())
