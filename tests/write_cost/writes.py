"""The requests whose cost is counted. They have the shapes of those in `bench/writers.py`."""

import itertools
import struct
from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Any, NamedTuple

from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.block import Block, NumberColumns
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType

ROWS, FIELDS = 1_000, 10
FLEET = 1_200
"""The devices from which each batch of records draws its own."""

NAMES = [f"s{field}" for field in range(FIELDS)]
DOUBLE = struct.pack(">bd", DataType.DOUBLE, 3.14)


class Write(NamedTuple):
    method: str
    requests: Callable[[int, str], Iterator[Any]]
    """Makes requests for a session and a database. The first one creates all series."""
    is_current: bool = True


def rows(session, database):
    for time in itertools.count():
        yield structs_v3.TSInsertRecordReq(
            sessionId=session, prefixPath=f"{database}.d0", measurements=["s0"], values=DOUBLE, timestamp=time
        )


def rows_2020(session, database):
    for time in itertools.count():
        yield STRUCTS["TSInsertReq"].make(
            sessionId=session, deviceId=f"{database}.d0", measurements=["s0"], values=["3.14"], timestamp=time
        )


def tablets(session, database):
    for columns in _columns():
        yield structs_v3.TSInsertTabletReq(sessionId=session, prefixPath=f"{database}.d0", isAligned=False, **columns)


def tablets_2020(session, database):
    for columns in _columns():
        yield STRUCTS["TSBatchInsertionReq"].make(sessionId=session, deviceId=f"{database}.d0", **columns)


def _columns():
    for first in itertools.count(0, ROWS):
        yield {
            "measurements": NAMES,
            "types": [DataType.DOUBLE] * FIELDS,
            "size": ROWS,
            "timestamps": struct.pack(f">{ROWS}q", *range(first, first + ROWS)),
            "values": struct.pack(">d", 3.14) * (ROWS * FIELDS),
        }


def records(session, database, *, kinds=1, are_devices_changing=False):
    """One row for each of 1,000 devices. Each kind of device has its own measurements."""
    random = Random(1)
    names = [[f"{name}_{kind}" for name in NAMES] for kind in range(kinds)]
    devices = range(FLEET if are_devices_changing else ROWS)
    for time in itertools.count():
        yield structs_v3.TSInsertRecordsReq(
            sessionId=session,
            prefixPaths=[f"{database}.d{device}" for device in devices],
            measurementsList=[names[device % kinds] for device in devices],
            valuesList=[DOUBLE * FIELDS] * len(devices),
            timestamps=[time] * len(devices),
            isAligned=False,
        )
        if are_devices_changing:
            devices = random.sample(range(FLEET), ROWS)


def blocks(session, database, *, kinds):
    """What a gateway makes of line protocol for changing devices: a block for each measurement."""
    random, devices = Random(1), range(FLEET)
    for time in itertools.count():
        plans = []
        for kind in range(kinds):
            paths = tuple(sorted(f"{database}.m{kind}.d{device}" for device in devices if device % kinds == kind))
            ends, times = (
                struct.pack(f"<{len(paths)}i", *range(1, len(paths) + 1)),
                struct.pack("<q", time) * len(paths),
            )
            heads = tuple((f"{name}_{kind}", DataType.DOUBLE, ()) for name in NAMES)
            plans.append(BlockPlan("root", Block(paths, ends, times, NumberColumns(heads, bytes(len(times) * FIELDS)))))
        yield STRUCTS["InsertBlocksRequest"].make(sessionId=session, blocks=list(map(encode_plan, plans)))
        devices = random.sample(range(FLEET), ROWS)


WRITES = {
    "row": Write("insertRecord", rows),
    "2020 row": Write("insert", rows_2020, is_current=False),
    "tablet": Write("insertTablet", tablets),
    "2020 tablet": Write("insertBatch", tablets_2020, is_current=False),
    "records": Write("insertRecords", records),
    "records of changing devices": Write("insertRecords", partial(records, are_devices_changing=True)),
    "records of 20 kinds": Write("insertRecords", partial(records, kinds=20)),
    "blocks of 50 kinds": Write("insertBlocks", partial(blocks, kinds=50), is_current=False),
}
