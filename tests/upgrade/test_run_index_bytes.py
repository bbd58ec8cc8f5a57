"""The bytes with which format 13 refuses the late results of continuous queries. Never change them."""

import json
from dataclasses import replace

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest, unframed
from iotdb_cluster.types.plans import BlockPlan, RefuseEarlierRunsPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import RESULT_WRITES, writes_of_run
from tests.storage.timeseries.timeseries_model import block

LAYOUT = "00000001 00000001 01000000 00000008 726f6f742e612e64 00000001 00000001 76 02 00 00000000"
ARRAYS = "0100000000000000 0500000000000000"
WITHOUT_INDEX = f"47 00000006 726f6f742e61 00000028 {LAYOUT} 03 00 {ARRAYS}"
WITH_INDEX = f"47 00000006 726f6f742e61 00000030 {LAYOUT} 05 0000000000000007 00 {ARRAYS}"


def result(rules):
    return BlockPlan(
        "root.a", replace(block("root.a", [("root.a.d", 1, {("v", DataType.INT64): 5})]).block, rules=rules)
    )


def test_the_plan():
    plan, data = RefuseEarlierRunsPlan("a", 7), bytes.fromhex("65 00000001 61 0000000000000007")
    assert (plan, data) == (decode_plan(data), encode_plan(plan))


@pytest.mark.parametrize(("rules", "data"), [(RESULT_WRITES, WITHOUT_INDEX), (writes_of_run(7), WITH_INDEX)])
def test_a_block_of_results(rules, data):
    assert bytes.fromhex(data) == encode_plan(result(rules))
    decoded = decode_plan(bytes.fromhex(data)).block.rules
    assert (rules.run_index, True) == (decoded.run_index, decoded.passes_waiting_expiry)


def test_the_index_of_a_block_is_above_zero():
    with pytest.raises(MalformedInput, match="above 0"):
        decode_plan(bytes.fromhex(WITH_INDEX.replace("0000000000000007", "0000000000000000")))


@pytest.mark.parametrize(("index", "keys"), [(0, {}), (7, {"least_run_index": 7})])
def test_manifest(index, keys):
    manifest = Manifest(databases=(DatabaseContent("root.a", least_run_index=index),))
    assert [{"path": "root.a", "files": [], **keys}] == json.loads(unframed(manifest.encode())[1])["storage_groups"]
    assert manifest == Manifest.decode(manifest.encode())
