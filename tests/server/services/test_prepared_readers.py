"""A reader that was made from one call turns another call of the same form into the data that the usual path makes."""

import struct
from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.protocol.payloads.forms import split_plan
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.server.requests.ingest.records import block_of_record, blocks_of_records
from iotdb_cluster.server.services.current.tablets import blocks_of_tablets
from iotdb_cluster.server.services.prepared_calls import _METHODS, _START
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType

NOW_MS = 1_700_000_000_000
SESSION = SimpleNamespace(checks_time_units=True)
CODEC = Codec(interface=structs_v3.INTERFACE)
METHODS = ["insertRecord", "insertRecords", "insertTablet"]


def value_of(random, data_type):
    if data_type is DataType.BOOLEAN:
        return bytes([random.randrange(2)])
    return random.randbytes(WIDTH_BYTES[data_type])


def call_of(method, form, random, last_time=NOW_MS):
    """Return a request with random values, the rest of its call after the head, its block, and the block's data."""
    devices, kinds = zip(*form, strict=True)
    names, times = list(map(list, kinds)), [*[NOW_MS + random.randrange(99) for _ in form[1:]], last_time]
    records = [b"".join(bytes([each]) + value_of(random, each) for each in own.values()) for own in kinds]
    if method == "insertRecord":
        request = structs_v3.TSInsertRecordReq(1, devices[0], names[0], records[0], times[0])
        rows = block_of_record(devices[0], times[0], names[0], records[0], is_aligned=False)
    elif method == "insertRecords":
        request = structs_v3.TSInsertRecordsReq(1, list(devices), names, records, times, True)
        rows = blocks_of_records(devices, times, names, records, is_aligned=True)
    else:
        types, packed = list(kinds[0].values()), struct.pack(f">{len(times)}q", *times)
        values = b"".join(value_of(random, each) for each in types for _ in form)
        request = structs_v3.TSInsertTabletReq(1, devices[0], names[0], values, packed, types, len(form))
        rows = blocks_of_tablets([Tablet(devices[0], names[0], types, len(form), packed, values)], is_aligned=False)
    message = CODEC.encode_call("IClientRPCService", method, (request,), seqid=0)
    _, rest = _METHODS[method].split(message, 8 + len(method) + _START.size, None)
    (placed,) = rows.blocks
    return request, rest, placed, bytes(split_plan(encode_block("root", placed.block))[2])


def random_form(method, random):
    def row():
        types = {name: random.choice(list(WIDTH_BYTES)) for name in random.sample("abcd", random.randint(1, 4))}
        return f"root.a.{random.choice('de')}", types

    count = 1 if method == "insertRecord" else random.randint(1, 4)
    return [row()] * count if method == "insertTablet" or random.random() < 0.5 else [row() for _ in range(count)]


@pytest.mark.parametrize("method", METHODS)
def test_a_reader_copies_every_bit_to_its_place(method):
    random = Random(1)
    for form in [random_form(method, random) for _ in range(40)]:
        reader = _METHODS[method].new_reader(*call_of(method, form, random))
        _, rest, placed, data = call_of(method, form, random)
        assert data == b"".join(reader.read(rest, SESSION, Precision.MS)), form
        assert placed.rows.tolist() == list(reader.positions)


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize("time", [NOW_MS // 1000, NOW_MS * 10**6], ids=["seconds", "nanoseconds"])
def test_one_timestamp_in_another_unit_needs_the_usual_path(method, time):
    random, form = Random(1), [("root.a.d", {"a": DataType.DOUBLE})] * (1 if method == "insertRecord" else 3)
    reader = _METHODS[method].new_reader(*call_of(method, form, random))
    assert reader.read(call_of(method, form, random, time)[1], SESSION, Precision.MS) is None


@pytest.mark.parametrize("method", METHODS)
def test_another_type_of_the_same_width_needs_the_usual_path(method):
    doubles, integers = [
        call_of(method, [("root.a.d", {"a": each})], Random(1)) for each in (DataType.DOUBLE, DataType.INT64)
    ]
    assert _METHODS[method].new_reader(*doubles).read(integers[1], SESSION, Precision.MS) is None
