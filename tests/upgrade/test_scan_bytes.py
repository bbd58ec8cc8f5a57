"""The bytes of the scans that format 10 adds."""

from iotdb_cluster.protocol.payloads.device_scans import decode_scan, encode_scan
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
