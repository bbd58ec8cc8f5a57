"""Converts values for the 2020 client interface: the columns of `insertBatch`, and the result pages of queries."""

from collections.abc import Sequence

from iotdb_cluster.columns.cell_lists import CellArrays
from iotdb_cluster.columns.tablets import Tablet, split_columns
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.blocks import count_columns
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.answer import Answer
from iotdb_cluster.server.query.result_bytes import packed_column, packed_rows
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.services.convert import ordinal, status
from iotdb_cluster.types.block import Block, CellList
from iotdb_cluster.types.messages.wording import warning_text
from iotdb_cluster.types.paths import stored_nodes
from iotdb_cluster.types.plans import BlockPlan, TabletPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX, check_field_count


def tablet_plan(tablet: Tablet) -> TabletPlan:
    """Convert the tablet of an `insertBatch` to a plan. Raises `MalformedInput` if counts and lengths do not match."""
    tablet.check_counts()
    device, names, types, rows, times, values = tablet
    data_types = tuple([ordinal(DataType, number, "data type") for number in types])
    columns, end = split_columns(values, 0, names, data_types, rows)
    if end != len(values):
        raise MalformedInput(f"{len(values) - end} bytes behind the last column")
    return TabletPlan(device, stored_nodes(names), data_types, rows, times, columns)


def block_of_client(data: bytes) -> Block:
    """Decode a block of `insertBlocks`. Raises `MalformedInput` if it is invalid, or a row has too many fields."""
    may_be_too_wide = len(data) > ROW_FIELDS_MAX
    if may_be_too_wide:
        check_field_count(count_columns(data))
    plan = decode_plan(data)
    if not isinstance(plan, BlockPlan):
        raise MalformedInput("what should be a block is another plan")
    if plan.block.rules.passes_waiting_expiry:
        raise MalformedInput("a block has the rules of continuous queries, which are not for clients")
    if plan.block.has_sparse_texts:
        raise MalformedInput("a sparse block has the rules for texts, which are not for clients")
    if may_be_too_wide and isinstance(plan.block.columns, CellList):
        check_field_count(int(CellArrays.of(plan.block.columns).counts.max()))
    return plan.block


def first_reply(query_id: int, answer: Answer, pages: Sequence[Rows]) -> structs.TSExecuteStatementResp:
    aligned, apart = _data_sets(answer, pages)
    return structs.TSExecuteStatementResp(
        status=status(message=warning_text(answer.warnings)) if answer.warnings else status(),
        queryId=query_id,
        columns=[column.label for column in answer.columns],
        operationType=answer.operation,
        # None means that the times are valid.
        ignoreTimeStamp=None if answer.has_time else True,
        dataTypeList=[column.data_type.name for column in answer.columns],
        queryDataSet=aligned,
        nonAlignQueryDataSet=apart,
    )


def next_reply(answer: Answer, pages: Sequence[Rows]) -> structs.TSFetchResultsResp:
    aligned, apart = _data_sets(answer, pages)
    has_rows = any(len(rows) for rows in pages)
    message = warning_text(answer.warnings) or f"FetchResult successfully. Has more result: {str(has_rows).lower()}"
    return structs.TSFetchResultsResp(
        status=status(message=message),
        hasResultSet=has_rows,
        isAlign=answer.aligned,
        queryDataSet=aligned,
        nonAlignQueryDataSet=apart,
    )


def _data_sets(
    answer: Answer, pages: Sequence[Rows]
) -> tuple[structs.TSQueryDataSet | None, structs.TSQueryNonAlignDataSet | None]:
    """Encode a page of query results, and return it as (aligned data set, None) or as (None, non-aligned data set).

    In an aligned data set, all columns share their timestamps. With DISABLE ALIGN, each column has its own.
    """
    if not answer.aligned:
        columns = [packed_column(rows, one.data_types[0]) for rows, one in zip(pages, answer.pages, strict=True)]
        times, values = [time for time, _ in columns], [value for _, value in columns]
        return None, structs.TSQueryNonAlignDataSet(timeList=times, valueList=values)
    packed = packed_rows(pages[0], answer.pages[0].data_types)
    return structs.TSQueryDataSet(time=packed.time, valueList=packed.values, bitmapList=packed.bitmaps), None
