"""The bytes of the checksums of periods. Replicas of different releases compare checksums, so they never change."""

import zlib

import pytest

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.checksums import checksum_of
from iotdb_cluster.protocol.payloads.periods import (
    PAGED_OFFER,
    Detail,
    DisputedTimes,
    HistoryMark,
    ListedPeriod,
    OfferHead,
    PeriodsPage,
    PeriodsRequest,
    PresentPage,
    PresentRequest,
    WideSeries,
    decode_message,
)
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.disputes import Disputes
from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.types.formats import FORMAT_9
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import MarkedSpan
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block

PERIOD = ListedPeriod.of(PeriodSummary(-1, 2, 3, Checksum(4, (1 << 64) - 1)))
DELETION = Deletion(2, "root.sg.d", 7)

MESSAGES = {
    OfferHead(1, b"n", "d", b"m"): "0a000100000000000000010b0002000000016e0b000300000001640b0004000000016d00",
    OfferHead(1, b"n", "d", b"m", log_bytes=9): (
        "0a000100000000000000010b0002000000016e0b000300000001640b0004000000016d0a0007000000000000000900"
    ),
    OfferHead(1, b"n", "d", b"m", (WideSeries("d", "v", DataType.DOUBLE),), (HistoryMark("d", 2, b"h"),)): (
        "0a000100000000000000010b0002000000016e0b000300000001640b0004000000016d"
        "0f00050c000000010b000100000001640b000200000001760800030000000400"
        "0f00060c000000010b000100000001640a000200000000000000020b000300000001680000"
    ),
    ListedPeriod(-1, 2, 3, key=b"k"): (
        "0a0001ffffffffffffffff0a000200000000000000020a000300000000000000030b0005000000016b00"
    ),
    PeriodsRequest(1, "d", -1, 2, Detail.FILES): (
        "0a000100000000000000010b000200000001640a0003ffffffffffffffff0a000400000000000000020800050000000300"
    ),
    PeriodsPage((PERIOD,), True, b"f"): (
        "0f00010c000000010a0001ffffffffffffffff0a000200000000000000020a000300000000000000030b000400000010"
        "0000000000000004ffffffffffffffff00020002010b0003000000016600"
    ),
    PresentRequest("d", -1, 2): "0b000100000001640a0002ffffffffffffffff0a0003000000000000000200",
    PresentRequest("d", -1, 2, (DisputedTimes(3, 4),)): (
        "0b000100000001640a0002ffffffffffffffff0a00030000000000000002"
        "0f00040c000000010a000100000000000000030a000200000000000000040000"
    ),
    PresentPage(1, 2, ()): "0a000100000000000000010a000200000000000000020f00030c0000000000",
}


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_a_message_keeps_its_bytes(message):
    assert bytes.fromhex(MESSAGES[message]) == encode_record(message)
    assert message == decode_message(type(message), bytes.fromhex(MESSAGES[message]))


def test_a_paged_offer_keeps_its_first_bytes_and_the_details_keep_their_numbers():
    assert b"periods\n" == PAGED_OFFER
    assert [1, 2, 3] == [Detail.KNOWN_CHECKSUMS, Detail.ALL_CHECKSUMS, Detail.FILES]


def checksum_of_all_types():
    values = (True, -7, 1 << 60, 1.5, -0.0, "é".encode())
    cells = {(f"s{data_type}", DataType(data_type)): value for data_type, value in enumerate(values)}
    return checksum_of(rows_of(block("root.sg", [("root.sg.d", -1, cells), ("root.sg.é", 1 << 40, cells)]).block))


def test_the_checksum_of_points_never_changes():
    assert Checksum(12, 12652879288345522889) == checksum_of_all_types()


def saved_checksums():
    (period,) = periods_of([DataFile("1.parquet", "root.sg", 1, 1, 2, 5, 9, 100, bytes(16), ())], [DELETION])
    disk = MemoryDisk()
    cache = ChecksumCache(disk, "data/7")
    cache.put(period.key(b""), Checksum(1, 2))
    cache.save(spare_bytes=100)
    return disk.read("data/7/checksums")


def test_a_saved_checksum_keeps_its_key_and_its_bytes():
    assert "028220b114fc5a976e02818c44ee6d2001000000000000000200000000000000f82bcaaa" == saved_checksums().hex()


def test_a_saved_checksum_is_read_again():
    cache = ChecksumCache(MemoryDisk({"data/7/checksums": saved_checksums()}), "data/7")
    assert Checksum(1, 2) == cache.get(bytes.fromhex("028220b114fc5a976e02818c44ee6d20"))


def test_disputes_keep_their_bytes():
    disk = MemoryDisk()
    Disputes(disk, "data/7").add("root.sg", [MarkedSpan(-1, 2)])
    body = b'{"root.sg": [[-1, 2]]}'
    assert zlib.crc32(body).to_bytes(4, "little") + body == disk.read("data/7/disputes")
    assert {"root.sg": (MarkedSpan(-1, 2),)} == Disputes(disk, "data/7").by_database()


def test_recent_deletions_are_stored():
    new = Manifest(format=FORMAT_9, recent_deletions=(DELETION,))
    assert b'"recent_deletions": [[2, "root.sg.d", 7]]' in new.encode()
    assert new == Manifest.decode(new.encode())
