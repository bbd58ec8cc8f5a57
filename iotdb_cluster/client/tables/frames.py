"""Lists the kinds of table that the client knows, and finds their columns, also in the index of a DataFrame."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import pyarrow as pa
from numpy.typing import ArrayLike

from iotdb_cluster.client.encoding.plain_values import plain_name
from iotdb_cluster.client.tables.containers import ColumnErrors, is_instance, is_only_of_polars
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.paths import stored_node

if TYPE_CHECKING:
    from pandas import DataFrame, Index, Series

TIME_NAMES = ("Time", "time")
DAY_MS = 86_400_000


class ArrowStream(Protocol):
    """A table of any library that can export it to Arrow, such as Polars."""

    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...


type Table = pa.Table | DataFrame | Series | ArrowStream | Mapping[str, ArrayLike]


class GivenColumn(NamedTuple):
    """A column of a table, still in the container of its library."""

    name: str
    container: Any
    metadata: dict[bytes, bytes] | None = None
    """The metadata of its field, if the table is one of Arrow."""


def is_table(given: object) -> bool:
    """Return True for an Arrow table or a DataFrame. This does not import pandas."""
    return isinstance(given, pa.Table) or is_instance(given, "pandas", "DataFrame")


def columns_of(table: Any, time: str | None, *others: str) -> list[GivenColumn]:
    """Return the columns of any table. Raises `ValueRefused` for anything else.

    The time column and the columns named in `others` may be in the index of a DataFrame.
    """
    if is_instance(table, "pandas", "DataFrame", "Series"):
        return _columns_of_frame(_as_frame(table), time, *others)
    with ColumnErrors("the table"):
        if is_instance(table, "polars", "DataFrame") and any(map(is_only_of_polars, table.dtypes)):
            return [GivenColumn(series.name, series) for series in table.get_columns()]
        if isinstance(table, Mapping):
            return [GivenColumn(plain_name(label), _widened_if_of_polars(column)) for label, column in table.items()]
        if hasattr(table, "__arrow_c_stream__"):
            arrow = table if isinstance(table, pa.Table) else pa.table(table)
            return list(
                map(
                    GivenColumn,
                    arrow.column_names,
                    arrow.columns,
                    [each.metadata for each in arrow.schema],
                    strict=True,
                )
            )
    raise ValueRefused(f"a table is a DataFrame, a pyarrow.Table or a dict of columns, not {type(table).__name__}")


def split_columns(
    columns: Sequence[GivenColumn], time: str | None, *others: str
) -> tuple[GivenColumn, list[GivenColumn]]:
    """Return the column of times, and the measurements, which are all other columns except `others`.

    Raises `ValueRefused` if either is missing, or if two columns have the same name.
    """
    given = [column for column in columns if column.name not in others]
    wanted = TIME_NAMES if time is None else (time,)
    times = next((column for name in wanted for column in given if column.name == name), None)
    if times is None:
        raise ValueRefused(f"no column {' or '.join(wanted)} among {', '.join(column.name for column in given)}")
    measured = [column for column in given if column is not times]
    if not measured or len({stored_node(column.name) for column in columns}) < len(columns):
        names = ", ".join(column.name for column in measured)
        raise ValueRefused(f"columns must differ, and there must be one measurement at least: {names}")
    return times, measured


def _widened_if_of_polars(column: Any) -> Any:
    """Give 64 bits to the numbers of a Polars Series in a dict.

    Programs rely on this: such columns have always created INT64 and DOUBLE series, which later take larger values.
    """
    if not is_instance(column, "polars", "Series"):
        return column
    if column.dtype.is_float():
        return column.cast(float)
    return column.cast(int) if str(column.dtype) in ("Int8", "Int16", "Int32", "UInt8", "UInt16") else column


def _label_text(label: object) -> str:
    """Convert the label of a DataFrame's column to a name. It may be anything, such as a tuple or an interval."""
    return plain_name(label) if isinstance(label, str | bytes) else str(label)


def _as_frame(table: Any) -> DataFrame:
    if not is_instance(table, "pandas", "Series"):
        return table
    if table.name is None:
        raise ValueRefused("the Series has no name for its measurement: give it one, as in series.rename('pressure')")
    return table.to_frame()


def has_index_of_times(table: Any) -> bool:
    """Return True for a DataFrame that has timestamps in its index."""
    if not is_instance(table, "pandas", "DataFrame"):
        return False
    return any(level.dtype.kind == "M" for level in getattr(table.index, "levels", [table.index]))


def _columns_of_frame(frame: DataFrame, time: str | None, *others: str) -> list[GivenColumn]:
    """Return the columns of a DataFrame, and its index if that has the times, one of `others`, or several levels.

    A level with the name of a column is left out. So is an unnamed level, unless it is taken for the times.
    """
    columns = [GivenColumn(_label_text(label), series) for label, series in frame.items()]
    names = {column.name for column in columns}
    levels = [None if label is None else _label_text(label) for label in frame.index.names]
    free = [place for place, name in enumerate(levels) if name not in others]
    if time is None and len(free) == 1 and names.isdisjoint(TIME_NAMES):
        # No column has the times, so they are the only level that is left.
        if _only_counts(frame.index.get_level_values(free[0])):
            raise ValueRefused(
                "the DataFrame has no times: its index only counts the rows. Give it a DatetimeIndex or a column "
                "'time', or name the column of times by time="
            )
        time = levels[free[0]] = TIME_NAMES[0]
    if len(levels) == 1 and levels[0] not in (time, *others):
        return columns
    of_index = [
        GivenColumn(name, frame.index.get_level_values(place))
        for place, name in enumerate(levels)
        if name is not None and name not in names
    ]
    return of_index + columns


def _only_counts(index: Index) -> bool:
    """True for an unnamed index such as 0, 1, 2, the default of pandas.

    As times, these numbers would all be on 1 January 1970.
    """
    is_unnamed = index.name is None and index.dtype.kind in "iu" and len(index) > 0
    return is_unnamed and 0 <= index.min() <= index.max() < DAY_MS
