"""Decodes result bytes into numpy columns (docs/internals/wire/client-2020.md, "Result bytes").

Only TEXT needs a loop.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Mask, merged_times
from iotdb_cluster.columns.values import NATIVE, unpacked_column
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.helpers.bits import every_bit
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType

AS_BYTES = "as bytes"
"""A way to handle decoding errors (see `decode_rows`): a value that is not UTF-8 stays `bytes`."""

_SHORT_ROWS = 1_000


@value
class Column:
    """One column of a page, with an item for each row.

    Rows for which `valid` is False have no value. Without `valid`, all rows have one.
    """

    values: NDArray[Any]
    valid: Mask | None = None

    def to_list(self) -> list[Any]:
        """Return Python values, with None for gaps. A FLOAT that was written as 4.4 is 4.4, not 4.400000095367432."""
        is_single = self.values.dtype.type is np.float32
        values: list[Any] = plain_floats(pa.array(self.values)).to_pylist() if is_single else self.values.tolist()
        if self.valid is None:
            return values
        return [each if there else None for each, there in zip(values, self.valid.tolist(), strict=True)]


@dataclass(frozen=True, slots=True)
class Page:
    """Some rows of a result: times, and a column for each of the result's columns."""

    times: NDArray[np.int64]
    columns: tuple[Column, ...]

    def __len__(self) -> int:
        return len(self.times)

    def select(self, places: Sequence[int]) -> Page:
        """Return a page with the columns at these positions, which may repeat."""
        return Page(self.times, tuple(map(self.columns.__getitem__, places)))

    def rows_from(self, first: int) -> Page:
        """Return the rows from this position on."""
        columns = [
            Column(each.values[first:], None if each.valid is None else each.valid[first:]) for each in self.columns
        ]
        return Page(self.times[first:], tuple(columns))


def plain_floats(column: Any) -> Any:
    """Convert an Arrow column of float32 to the doubles with the same shortest decimal form.

    Return other columns unchanged.
    """
    return column.cast(pa.string()).cast(pa.float64()) if column.type == pa.float32() else column


def decode_rows(data: Any, data_types: Sequence[DataType], errors: Sequence[str] = ()) -> Page:
    """Decode a `TSQueryDataSet` that has a column for each of these types. Raises `MalformedInput`.

    `errors` says for each column what becomes of bytes that are not UTF-8: `AS_BYTES`, or as in `bytes.decode`.
    By default, they are replaced.
    """
    errors = errors or ["replace"] * len(data_types)
    times = _times(data.time)
    if not len(data.valueList) == len(data.bitmapList) == len(data_types):
        raise MalformedInput(f"a page of {len(data.valueList)} columns where there should be {len(data_types)}")
    if _is_matrix(data, data_types, len(times)):
        values = _values(b"".join(data.valueList), data_types[0], len(times) * len(data_types), errors[0])
        return Page(times, tuple(map(Column, values.reshape(len(data_types), len(times)))))
    columns = zip(data.valueList, data.bitmapList, data_types, errors, strict=True)
    return Page(times, tuple(_column(*each, len(times)) for each in columns))


def decode_series(data: Any, data_types: Sequence[DataType], errors: Sequence[str] = ()) -> list[Page]:
    """Decode a `TSQueryNonAlignDataSet` into a separate page for each column.

    The arguments are as for `decode_rows`.
    """
    if not len(data.timeList) == len(data.valueList) == len(data_types):
        raise MalformedInput(f"a page of {len(data.valueList)} columns where there should be {len(data_types)}")
    pages = []
    errors = errors or ["replace"] * len(data_types)
    for time, values, data_type, own_errors in zip(data.timeList, data.valueList, data_types, errors, strict=True):
        times = _times(time)
        pages.append(Page(times, (Column(_values(values, data_type, len(times), own_errors)),)))
    return pages


def _times(data: bytes) -> NDArray[np.int64]:
    return unpacked_column(data, DataType.INT64, len(data) // 8, "times").astype(np.int64)


def _values(data: bytes, data_type: DataType, count: int, errors: str) -> NDArray[Any]:
    values = unpacked_column(data, data_type, count, "a page")
    if data_type is DataType.TEXT and errors == AS_BYTES:
        values[:] = [_string_or_bytes(text) for text in values]
    elif data_type is DataType.TEXT:
        values[:] = [text.decode("utf-8", errors) for text in values]
    return values.astype(NATIVE[data_type])


def _string_or_bytes(stored: bytes) -> str | bytes:
    try:
        return stored.decode()
    except UnicodeDecodeError:
        return stored


def _column(data: bytes, bitmap: bytes, data_type: DataType, errors: str, count: int) -> Column:
    if len(bitmap) != (count + 7) // 8:
        raise MalformedInput(f"a bitmap of {len(bitmap)} bytes for {count} rows")
    if bitmap == every_bit(count):
        return Column(_values(data, data_type, count, errors))
    valid = np.unpackbits(np.frombuffer(bitmap, np.uint8), count=count).astype(np.bool_)
    values = np.zeros(count, NATIVE[data_type])
    values[valid] = _values(data, data_type, int(np.count_nonzero(valid)), errors)
    return Column(values, valid)


def joined(pages: Sequence[Page], data_types: Sequence[DataType]) -> Page:
    filled = [page for page in pages if len(page)]
    if not filled:
        return Page(np.empty(0, np.int64), tuple(Column(np.empty(0, NATIVE[kind])) for kind in data_types))
    if len(filled) == 1:
        return filled[0]
    columns = tuple(_below([page.columns[at] for page in filled]) for at in range(len(data_types)))
    return Page(np.concatenate([page.times for page in filled]), columns)


def side_by_side(series: Sequence[Page]) -> Page:
    """Join series that have different times into one page, which has a row for each of these times."""
    times = merged_times([each.times for each in series])
    columns = []
    for each in series:
        (column,) = each.columns
        at = np.searchsorted(times, each.times)
        values = np.zeros(len(times), column.values.dtype)
        valid = np.zeros(len(times), np.bool_)
        values[at], valid[at] = column.values, True
        columns.append(Column(values, None if valid.all() else valid))
    return Page(times, tuple(columns))


def _is_matrix(data: Any, data_types: Sequence[DataType], rows: int) -> bool:
    """Tell whether a page has short columns of one type other than TEXT, without gaps.

    One conversion then decodes them all.
    """
    return (
        rows <= _SHORT_ROWS
        and len(set(data_types)) == 1
        and data_types[0] is not DataType.TEXT
        and set(data.bitmapList) == {every_bit(rows)}
        and len(set(map(len, data.valueList))) == 1
    )


def _below(columns: Sequence[Column]) -> Column:
    valid = None
    if any(column.valid is not None for column in columns):
        masks = [np.ones(len(each.values), np.bool_) if each.valid is None else each.valid for each in columns]
        valid = np.concatenate(masks)
    return Column(np.concatenate([column.values for column in columns]), valid)
