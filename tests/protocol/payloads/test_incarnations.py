"""The header by which a plan names the incarnations of its databases."""

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations, of_incarnations
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan, stored_plan, target_of
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import block

ROW = encode_plan(InsertPlan(1, "root.a.d", ("s",), ("1",)))


def test_the_bytes() -> None:
    assert bytes.fromhex("54000000 00000002 0000000000000007 0000000000000100") + ROW == of_incarnations((7, 256), ROW)


def test_a_plan_without_incarnations_keeps_its_bytes() -> None:
    assert ROW is of_incarnations((), ROW)
    assert ((), 0) == named_incarnations(ROW)


def test_the_target_is_found_after_the_header() -> None:
    assert (PlanKind.INSERT, "root.a.d") == target_of(of_incarnations((7,), ROW))


@pytest.mark.parametrize("incarnations", [(7,), (7, 9, 11)])
def test_a_block_is_decoded_in_place(incarnations: tuple[int, ...]) -> None:
    plain = encode_plan(block("root.a", [("root.a.d", 1, {("s", DataType.INT64): 5})]))
    data = of_incarnations(incarnations, plain)
    found, offset = named_incarnations(data)
    plan = decode_plan(data, offset)
    assert (incarnations, plain) == (found, encode_plan(plan))
    assert data is plan.block.times.obj


@pytest.mark.parametrize(
    "text",
    ["54", "54000000 00000000", "54000000 00000001 00", "54000000 ffffffff", "54000000 00000001 0000000000000000"],
)
def test_a_bad_header_is_refused(text: str) -> None:
    with pytest.raises(MalformedInput):
        named_incarnations(bytes.fromhex(text))


def test_a_peer_of_2020_cannot_name_an_incarnation() -> None:
    with pytest.raises(MalformedInput, match="OF_INCARNATIONS"):
        stored_plan(of_incarnations((7,), ROW))
