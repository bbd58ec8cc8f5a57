"""The bytes of unknown time ranges."""

from iotdb_cluster.protocol.payloads.periods import OfferHead, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.epochs import Epoch
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.formats import FORMAT_10
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange


def test_the_unknown_ranges_of_an_offer():
    head = OfferHead(1, b"", "", b"", unknown=(UnknownRange("a", 2, 3, UnknownCause.INVALID, b"d"),))
    data = bytes.fromhex(
        "0a0001 0000000000000001  0b0002 00000000  0b0003 00000000  0b0004 00000000  0f0008 0c 00000001"
        "0b0001 00000001 61  0a0002 0000000000000002  0a0003 0000000000000003  080004 00000002"
        "0b0005 00000001 64 00 00"
    )
    assert (data, head) == (encode_record(head), decode_message(OfferHead, data))
    assert {"DECAYED": 1, "INVALID": 2, "OUTVOTED": 3} == {cause.name: cause.value for cause in UnknownCause}


def test_epochs_are_stored():
    epochs = {"root.sg": (Epoch(7, ((1, 2), (5, 6))),)}
    new = Manifest(format=FORMAT_10, epochs=epochs)
    assert b'"epochs": {"root.sg": [[7, [[1, 2], [5, 6]]]]}' in new.encode()
    assert new == Manifest.decode(new.encode())
