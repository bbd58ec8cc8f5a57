"""A fast path that decodes the bytes of an `insertRowInBatch` request directly to blocks of rows.

Unusual requests are left to the general Thrift codec, which gives the same rows.
"""

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial

import numpy as np

from iotdb_cluster.columns.values import TIME
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.binary_readers import NotCanonical
from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.codec import Codec, EncodedResult
from iotdb_cluster.protocol.wire.idl import STRUCTS, Kind
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Budget
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, blocks_of_rows, check_lengths, layout_of_texts
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.server.services.part_messages import part_messages
from iotdb_cluster.server.services.row_names import LIST_HEAD, RowNamesReader
from iotdb_cluster.sql.tokens import has_doubled_quotes, with_single_quotes

_END = b"\0\0"
_LENGTH_BYTES = 4


@dataclass(frozen=True, slots=True)
class RowBatch:
    """The arguments of `insertRowInBatch`, decoded directly to arrays."""

    sessionId: int
    arrange: Callable[..., RowBlocks]
    """Returns the rows as blocks, given `allows_sparse` and `doubles_quotes`, which depend on the session."""


def _read_rows(reader: RowNamesReader, data: bytes, at: int, budget: Budget) -> tuple[tuple[RowBatch], int]:
    """Decode the `insertRowInBatch` request at an offset, and return it with the offset after it.

    For an unusual request, it raises one of the errors in `GAVE_UP`, and the general Thrift codec takes over. That
    includes requests with values that are longer than 255 bytes or not ASCII.
    """
    head = reader.read(data, at, Kind.LIST)
    begin, counts = head.end, head.names.counts
    rows, values = len(counts), int(counts.sum())
    times_at = len(data) - len(_END) - 8 * rows
    end = times_at - LIST_HEAD.size
    if end < begin or LIST_HEAD.unpack_from(data, end) != (Kind.LIST, 5, Kind.I64, rows) or data[-2:] != _END:
        raise NotCanonical
    texts = data[begin:end]
    if not texts.isascii():
        raise NotCanonical
    content = np.frombuffer(texts, np.uint8)
    # Each length below 256 begins with three zero bytes. If a text had such bytes, the checks below would fail.
    zero = content == 0
    lengths_at = np.flatnonzero(zero[:-3] & zero[1:-2] & zero[2:-1])
    if len(lengths_at) != rows + values:
        raise NotCanonical
    is_list = np.zeros(rows + values, np.bool_)
    is_list[np.cumsum(counts + 1) - counts - 1] = True
    lengths = content[lengths_at + 3].astype(np.int64)
    starts = lengths_at + _LENGTH_BYTES
    # Check that each value begins where the one before it ends. The element type is before the length of a list.
    behind = np.where(is_list, starts, starts + lengths)
    following = np.append(lengths_at[1:] - is_list[1:], len(content))
    lists = lengths_at[is_list]
    is_sound = (
        bool((behind == following).all())
        and lengths_at[0] == 1
        and bool((lengths[is_list] == counts).all())
        and bool((content[lists - 1] == Kind.STRING).all())
    )
    if not is_sound:
        raise NotCanonical
    budget.spend(4 * rows + 2 * values)
    is_text = ~is_list
    times = np.frombuffer(data, ">i8", rows, times_at).astype(TIME)

    def arrange(allows_sparse: bool, *, doubles_quotes: bool = False) -> RowBlocks:
        layout = reader.layout(head, allows_sparse, partial(layout_of_texts, head.names, allows_sparse=allows_sparse))
        if not (doubles_quotes and has_doubled_quotes(texts)):
            return layout.filled(times, content, starts[is_text], lengths[is_text])
        places = zip(starts[is_text].tolist(), behind[is_text].tolist(), strict=True)
        singles = [with_single_quotes(texts[low:high].decode()) for low, high in places]
        sizes = np.array(list(map(len, singles)), np.int64)
        return layout.filled(times, np.frombuffer("".join(singles).encode(), np.uint8), sizes.cumsum() - sizes, sizes)

    return (RowBatch(head.session_id, arrange),), len(data)


def node_codec(limits: Limits) -> Codec:
    """Build a node's Thrift codec, with a fast reader for `insertRowInBatch`."""
    codec = Codec(limits)
    codec.try_reader_first("insertRowInBatch", partial(_read_rows, RowNamesReader(limits)))
    return codec


def rows_of_request(
    request: structs.TSInsertInBatchReq | RowBatch, *, allows_sparse: bool, doubles_quotes: bool = False
) -> RowBlocks:
    """Convert a decoded request to blocks of rows.

    If its lists of devices, timestamps, measurements and values differ in length, all rows are refused.
    """
    if isinstance(request, RowBatch):
        return request.arrange(allows_sparse, doubles_quotes=doubles_quotes)
    devices, times = request.deviceIds, request.timestamps
    names, values = request.measurementsList, request.valuesList
    try:
        check_lengths(devices=devices, times=times, measurements=names, values=values)
    except MalformedInput as refusal:
        count = max(len(devices), len(times), len(names), len(values))
        return RowBlocks(count, (), [(refusal, range(count))])
    if doubles_quotes:
        values = [list(map(with_single_quotes, row)) for row in values]
    return blocks_of_rows(devices, times, names, values, allows_sparse=allows_sparse)


def _encoded(row_status: structs.TSStatus) -> bytes:
    parts: list[bytes] = []
    writer_of(STRUCTS["TSStatus"])(row_status, parts.append)
    return b"".join(parts)


_WRITTEN = _encoded(status())
_ANSWER = struct.pack(">BhBhq", Kind.STRUCT, 0, Kind.I64, 1, 0)


def answer_to_rows(
    count: int, refused: Mapping[int, RequestError]
) -> structs.TSExecuteInsertRowInBatchResp | EncodedResult:
    """Build the response of `insertRowInBatch`, with a status per row.

    If all rows were written, the response is built as bytes, by repeating one encoded status, which is faster.
    """
    if not refused:
        return EncodedResult(_ANSWER + LIST_HEAD.pack(Kind.LIST, 2, Kind.STRUCT, count) + _WRITTEN * count + _END)
    done = status()
    errors = list(map(refused.get, range(count)))
    statuses = [
        done if error is None else status(error.code, message)
        for error, message in zip(errors, part_messages(errors), strict=True)
    ]
    return structs.TSExecuteInsertRowInBatchResp(sessionId=0, statusList=statuses)
