"""A refused write frees its memory at once. Only a full garbage collection would free what a reference cycle holds."""

import gc
from pathlib import Path
from types import FrameType

import pytest

from iotdb_cluster.types.schema import DataType
from tests.extremes import writes
from tests.extremes.batches import Batch, Shape
from tests.extremes.clients import Ending, Target

ENTRANCES = [
    writes.records,
    writes.string_records,
    writes.records_2020,
    writes.tablets,
    writes.tablet_2020,
    writes.new_series,
    writes.insert_statement,
]
REFUSED = {
    "type": Shape(columns=3, string_length=5),
    "name of a measurement": Shape(columns=3, column_name_length=5_000),
    "name of a device": Shape(devices=3, device_name_length=5_000),
}


def frames_in_cycles():
    """Collect the garbage, and return the names of the product's functions whose frames were part of it."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect()
        frames = [each for each in gc.garbage if isinstance(each, FrameType)]
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    return {frame.f_code.co_qualname for frame in frames if frame.f_globals["__name__"].startswith("iotdb_cluster.")}


@pytest.mark.slow
@pytest.mark.parametrize("encode", ENTRANCES)
def test_a_refused_write_leaves_no_frame_in_a_cycle(node, new_name, encode):
    target, database = Target(node.client_address[1], 0, 0, Path()), new_name().removeprefix("root.")
    accepted = encode(Batch(Shape(columns=3, number_type=DataType.DOUBLE), database, seed=1))
    assert Ending.FINISHED is accepted(target).ending
    gc.collect()
    gc.disable()
    try:
        endings = {name: encode(Batch(shape, database, seed=1))(target).ending for name, shape in REFUSED.items()}
        assert set() == frames_in_cycles()
    finally:
        gc.enable()
    assert dict.fromkeys(REFUSED, Ending.REFUSED) == endings
