"""The values of the client port of 2020: columns of `insertBatch` come in, pages of a query go out."""

from collections.abc import Sequence

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.query.answer import Answer
from iotdb_cluster.query.result_bytes import packed_column, packed_rows
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.services.columns import column_end
from iotdb_cluster.services.convert import status
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.paths import stored_nodes
from iotdb_cluster.types.plans import TabletPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.wire import structs

_DATA_TYPES = {int(data_type): data_type for data_type in DataType}
_TYPE_NAMES = {data_type: data_type.name for data_type in DataType}
"""Five times as fast as `name`, which counts if an answer has many columns."""


def tablet_of(
    device: str, measurements: Sequence[str], types: Sequence[int], rows: int, times: bytes, values: bytes
) -> TabletPlan:
    """The plan of `insertBatch`; raises `MalformedInput` if counts and lengths do not match."""
    if rows < 0:
        raise MalformedInput(f"a batch of {rows} rows")
    if len(types) != len(measurements):
        raise MalformedInput(f"{len(measurements)} measurements and {len(types)} types")
    if len(times) != 8 * rows:
        raise MalformedInput(f"{len(times)} bytes of times for {rows} rows, {8 * rows} are needed")
    data_types = tuple(data_type_of(ordinal) for ordinal in types)
    columns: list[Packed] = []
    start = 0
    # Use views, because the bytes are copied later, into the plan.
    view = memoryview(values)
    for measurement, data_type in zip(measurements, data_types, strict=True):
        end = column_end(values, start, data_type, rows)
        if end > len(values):
            raise MalformedInput(
                f"the values end in column {measurement}: {len(values)} bytes, at least {end} are needed"
            )
        columns.append(view[start:end])
        start = end
    if start != len(values):
        raise MalformedInput(f"{len(values) - start} bytes behind the last column")
    return TabletPlan(device, stored_nodes(measurements), data_types, rows, times, tuple(columns))


def data_type_of(ordinal: int) -> DataType:
    """The type with this number; raises `MalformedInput`."""
    try:
        return _DATA_TYPES[ordinal]
    except KeyError:
        raise MalformedInput(f"{ordinal} is not a data type") from None


def first_reply(query_id: int, answer: Answer, pages: Sequence[Rows]) -> structs.TSExecuteStatementResp:
    aligned, apart = _data_sets(answer, pages)
    return structs.TSExecuteStatementResp(
        status=status(),
        queryId=query_id,
        columns=[column.label for column in answer.columns],
        operationType=answer.operation,
        # None means that the times are valid.
        ignoreTimeStamp=None if answer.has_time else True,
        dataTypeList=[_TYPE_NAMES[column.data_type] for column in answer.columns],
        queryDataSet=aligned,
        nonAlignQueryDataSet=apart,
    )


def next_reply(answer: Answer, pages: Sequence[Rows]) -> structs.TSFetchResultsResp:
    aligned, apart = _data_sets(answer, pages)
    has_rows = any(len(rows) for rows in pages)
    return structs.TSFetchResultsResp(
        status=status(message=f"FetchResult successfully. Has more result: {str(has_rows).lower()}"),
        hasResultSet=has_rows,
        isAlign=answer.aligned,
        queryDataSet=aligned,
        nonAlignQueryDataSet=apart,
    )


def _data_sets(
    answer: Answer, pages: Sequence[Rows]
) -> tuple[structs.TSQueryDataSet | None, structs.TSQueryNonAlignDataSet | None]:
    """The page as an aligned or as a non-aligned data set; the other one is None."""
    if not answer.aligned:
        columns = [packed_column(rows, one.data_types[0]) for rows, one in zip(pages, answer.pages, strict=True)]
        times, values = [time for time, _ in columns], [value for _, value in columns]
        return None, structs.TSQueryNonAlignDataSet(timeList=times, valueList=values)
    packed = packed_rows(pages[0], answer.pages[0].data_types)
    return structs.TSQueryDataSet(time=packed.time, valueList=packed.values, bitmapList=packed.bitmaps), None
