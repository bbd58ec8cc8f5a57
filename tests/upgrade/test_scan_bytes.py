"""The bytes of the scans that format 10 adds, and of the version that format 14 adds to their pages."""

import numpy as np

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.protocol.payloads.device_scans import decode_scan, encode_scan
from iotdb_cluster.protocol.payloads.devices import decode_page, encode_page
from iotdb_cluster.server.query.scan.scan_checks import check_scan
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.schema import DataType

WITH_VALUES = bytes.fromhex(
    "00000008 726f6f742e612e64 00 0000000000000001 0000000000000009 00 00 00000000 00"
    "01 00000001 00000000 00000001 03 01 00000001 76 04 0000000000000004 0000000000000001"
)


def test_an_aggregation_of_the_rows_with_values():
    aggregation = Aggregation([0], (Partial(PartialFunction.SUM, ("v", DataType.DOUBLE)),), width=4, origin=1)
    scan = DeviceScan(("root.a.d",), None, 1, 9, RowChoice.WITH_VALUES, aggregation=aggregation)
    assert encode_scan(scan) == WITH_VALUES
    received = decode_scan(WITH_VALUES)
    check_scan(received)
    assert RowChoice.WITH_VALUES is received.rows


def test_the_schema_version_follows_a_page_only_for_a_caller_that_wants_it():
    page = DevicePage(np.array([1], np.int32), np.array([5], np.int64), {}, schema_version=7)
    plain, with_version = encode_page(page), encode_page(page, with_version=True)
    assert with_version == plain + bytes.fromhex("0000000000000007")
    assert [None, 7] == [decode_page(each).schema_version for each in (plain, with_version)]
