"""The bytes of the listings that format 12 adds."""

import numpy as np
import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.server.query.remote.listing_bytes import (
    decode_device_runs,
    decode_listing,
    encode_device_runs,
    encode_listing,
)
from iotdb_cluster.storage.timeseries.schema.device_runs import DeviceRuns
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.schema import DataType, Measurement

REQUEST = bytes.fromhex(
    "00000007 726f6f742e2a2a 0000000000000000 0000000000000003 0000000000000001 ffffffffffffffff ffffffffffffffff"
)
RESPONSE = bytes.fromhex(
    "00000002000000010000000173000100000001000000000000000100000001740005000000010000000000000011726f"
    "6f742e612e640a726f6f742e612e650100000000000000"
)
RUNS = (Measurement("s", DataType.INT32),), (Measurement("t", DataType.TEXT),)


@pytest.mark.parametrize(("end", "as_columns"), [(b"\x01", False), (b"\x02", True)])
def test_the_last_byte_of_a_request_asks_for_runs_or_for_columns(end, as_columns):
    listing = Listing("root.**", False, Kind.SERIES, in_runs=True, as_columns=as_columns)
    assert REQUEST + end == encode_listing(listing)
    assert listing == decode_listing(REQUEST + end)


def test_the_columns_of_two_devices():
    assert encode_device_runs(DeviceRuns(["root.a.d", "root.a.e"], np.array([1, 0]), RUNS)) == RESPONSE
    devices, run_of, runs = decode_device_runs(RESPONSE)
    assert (["root.a.d", "root.a.e"], [1, 0], RUNS) == (devices, run_of.tolist(), runs)


def test_columns_that_are_cut_off_or_inconsistent_are_refused():
    wrong = [(["root.a.d"], 2, RUNS), (["root.a.d"], -1, RUNS), (["root.a.d"], 0, [()]), (["", ""], 0, RUNS)]
    responses = [encode_device_runs(DeviceRuns(paths, np.full(len(paths), run), runs)) for paths, run, runs in wrong]
    for response in [*responses, *(RESPONSE[:length] for length in range(len(RESPONSE)))]:
        with pytest.raises(MalformedInput):
            decode_device_runs(response)
