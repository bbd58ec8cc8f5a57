"""Encodes the result pages of a query for current clients: as data sets, like in IoTDB 0.10, or as TsBlocks.

The method that a client calls decides which of the two it gets.
"""

import struct

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import PACKED_TIME
from iotdb_cluster.errors import Unsupported
from iotdb_cluster.protocol.wire import structs_v3 as structs
from iotdb_cluster.server.query.answer import Answer
from iotdb_cluster.server.query.result_bytes import packed_rows, packed_values
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType

_COUNT = struct.Struct(">i")

_ENCODINGS = {1: 0, 4: 1, 8: 2, None: 3}
"""The number of a TsBlock column's encoding, by the width of its values in bytes. None stands for strings."""


def first_reply(
    status: structs.TSStatus,
    query_id: int,
    answer: Answer,
    page: Rows,
    dialect: ClientProtocol,
    *,
    has_more: bool,
    as_blocks: bool,
) -> structs.TSExecuteStatementResp:
    """Build the first response to a query: its columns, and the first page of its rows."""
    if not answer.aligned:
        raise Unsupported("DISABLE ALIGN is not supported for this client: select the series one by one")
    labels = [column.label for column in answer.columns]
    # A label that is repeated names the same column of the page.
    places = {label: place for place, label in enumerate(dict.fromkeys(labels))}
    return structs.TSExecuteStatementResp(
        status=status,
        queryId=query_id,
        columns=labels,
        operationType=answer.operation,
        ignoreTimeStamp=not answer.has_time,
        dataTypeList=[
            column.type_name if dialect is ClientProtocol.V1 else column.data_type.name for column in answer.columns
        ],
        queryDataSet=None if as_blocks else _data_set(answer, page),
        columnNameIndexMap=places,
        queryResult=_blocks(answer, page) if as_blocks else None,
        moreData=has_more,
        columnIndex2TsBlockColumnIndexList=[places[label] for label in labels],
    )


def nothing_found(status: structs.TSStatus, query_id: int, *, as_blocks: bool) -> structs.TSExecuteStatementResp:
    """Build the empty response to a query of series that do not exist, or that the user may not see.

    The response has a query id, or Go's client would fail.
    """
    return structs.TSExecuteStatementResp(
        status=status,
        queryId=query_id,
        columns=[],
        dataTypeList=[],
        ignoreTimeStamp=False,
        queryDataSet=None if as_blocks else structs.TSQueryDataSet(time=b"", valueList=[], bitmapList=[]),
        columnNameIndexMap={},
        queryResult=[] if as_blocks else None,
        moreData=False,
        columnIndex2TsBlockColumnIndexList=[],
    )


def next_reply(
    status: structs.TSStatus, answer: Answer, page: Rows, *, has_more: bool, as_blocks: bool
) -> structs.TSFetchResultsResp:
    """Build the response to `fetchResults`, with the next page of a query."""
    return structs.TSFetchResultsResp(
        status=status,
        hasResultSet=len(page) > 0,
        isAlign=True,
        queryDataSet=None if as_blocks else _data_set(answer, page),
        queryResult=_blocks(answer, page) if as_blocks else None,
        moreData=has_more,
    )


def _data_set(answer: Answer, page: Rows) -> structs.TSQueryDataSet:
    packed = packed_rows(page, answer.pages[0].data_types)
    return structs.TSQueryDataSet(time=packed.time, valueList=packed.values, bitmapList=packed.bitmaps)


def _blocks(answer: Answer, page: Rows) -> list[bytes]:
    return [block_of(page, answer.pages[0].data_types)] if len(page) else []


def block_of(page: Rows, data_types: tuple[DataType, ...]) -> bytes:
    """Encode rows as IoTDB's TsBlock: the header, the time column, and the other columns."""
    encodings = [_ENCODINGS[WIDTH_BYTES.get(data_type)] for data_type in (DataType.INT64, *data_types)]
    parts = [
        _COUNT.pack(len(data_types)),
        bytes(data_types),
        _COUNT.pack(len(page)),
        bytes(encodings),
        b"\x00",
        page.times.astype(PACKED_TIME).tobytes(),
    ]
    for column, data_type in zip(page.columns, data_types, strict=True):
        parts += _column(column, data_type)
    return b"".join(parts)


def _column(column: Column, data_type: DataType) -> tuple[bytes, bytes]:
    """Encode a column of a TsBlock, and return its null bitmap and its values.

    BOOLEAN has a bit for every row. Other types have only the values that exist.
    """
    valid = column.valid
    nulls = b"\x00" if valid is None else b"\x01" + np.packbits(~valid).tobytes()
    if data_type is DataType.BOOLEAN:
        return nulls, np.packbits(column.values).tobytes()
    return nulls, packed_values(column.values if valid is None else column.values[valid], data_type)
