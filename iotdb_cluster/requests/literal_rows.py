"""Rows of INSERT statements of today's clients: constants become values of their series."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date
from typing import NamedTuple

import numpy as np

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.query.result_bytes import packed_values
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.requests.row_blocks import RowBlocks, RowColumn, layout_of
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.statements import InsertRows
from iotdb_cluster.timeseries.values import TIME, array_of
from iotdb_cluster.types.paths import check_device, series_path, split_series
from iotdb_cluster.types.schema import ALIGNED, LOGICAL_TYPE, DataType, LogicalType

_LIMITS = {DataType.INT32: 1 << 31, DataType.INT64: 1 << 63, LogicalType.TIMESTAMP: 1 << 63}
_TEXTS = (DataType.TEXT, LogicalType.STRING)
_PREFIX = 4
"""The bytes before a text that tell its length."""


class LiteralRow(NamedTuple):
    """One row; `device` has the stored form. A value has the bytes of a record, and a text its length before it."""

    device: str
    time: int
    columns: tuple[RowColumn, ...]
    values: Sequence[bytes]


@dataclass(slots=True)
class LiteralRows:
    """Types the rows of INSERT statements, which count on the series that those before them create."""

    now: int
    kinds: dict[str, SqlType] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    """The measurements that are meant by paths with an alias."""

    async def read_types(self, statements: Sequence[InsertRows], finder: CatalogReader) -> None:
        """Look up all series in some statements."""
        series = {series_path(each.device, name) for each in statements for name in each.measurements}
        for path, found in (await finder.named(sorted(series))).items():
            for known in found:
                self.kinds[known.path] = known.schema.logical_type or known.data_type
                self.names[path] = split_series(known.path)[1]

    def rows_of(self, statement: InsertRows) -> list[LiteralRow]:
        """The rows of a statement; raises what refuses it."""
        device = statement.device
        check_device(device)
        rows: list[LiteralRow] = []
        for number, constants in enumerate(statement.rows):
            columns: list[RowColumn] = []
            values: list[bytes] = []
            for written, constant in zip(statement.measurements, constants, strict=True):
                if constant.value is None:
                    continue
                name = self.names.get(series_path(device, written), written)
                kind = self.kinds.setdefault(series_path(device, name), kind_of_new(constant))
                data_type = stored_as(kind)
                columns.append(RowColumn(name, data_type, _props(kind, aligned=statement.aligned)))
                values.append(packed_values(array_of([value_of(constant, kind, name)], data_type), data_type))
            time = statement.times[number] if statement.times else self.now
            rows.append(LiteralRow(device, time, tuple(columns), values))
        return rows


def blocks_of_literals(rows: Sequence[LiteralRow]) -> RowBlocks:
    """The rows as blocks."""
    counts = np.fromiter([len(row.columns) for row in rows], np.int64, len(rows))
    kinds: dict[tuple[RowColumn, ...], int] = {}
    kind_of = [kinds.setdefault(row.columns, len(kinds)) for row in rows]
    layout = layout_of([row.device for row in rows], counts, kind_of, list(kinds))
    values = [value for row in rows for value in row.values]
    types = [column.data_type for row in rows for column in row.columns]
    lengths = np.fromiter(map(len, values), np.int64, len(values))
    prefixes = np.fromiter([_PREFIX if each is DataType.TEXT else 0 for each in types], np.int64, len(values))
    starts = np.cumsum(lengths) - lengths + prefixes
    data = np.frombuffer(b"".join(values), np.uint8)
    return layout.filled(np.array([row.time for row in rows], TIME), data, starts, lengths - prefixes)


def _props(kind: SqlType, *, aligned: bool) -> tuple[tuple[str, str], ...]:
    logical = ((LOGICAL_TYPE, kind.name),) if isinstance(kind, LogicalType) else ()
    return (((ALIGNED, "true"),) if aligned else ()) + logical


def kind_of_new(constant: Constant) -> SqlType:
    """The type of a new series: whole numbers are DOUBLE, so that 21 can be followed by 21.5."""
    match constant.value:
        case bool():
            return DataType.BOOLEAN
        case int() if not constant.text.lstrip("-").isdecimal():
            return DataType.INT64  # a time
        case int() | float():
            return DataType.DOUBLE
        case bytes():
            return LogicalType.BLOB
    return DataType.TEXT


def _is_date(text: str) -> bool:
    """True for a day such as `2024-02-29`."""
    try:
        return len(text) == len("2024-02-29") and bool(date.fromisoformat(text))
    except ValueError:
        return False


def value_of(constant: Constant, kind: SqlType, name: str) -> bool | int | float | bytes:
    """A constant as a value of this type; raises 303 for one that cannot be one."""
    value = constant.value
    match kind, value:
        case DataType.BOOLEAN, (bool() | 0 | 1):
            return bool(value)
        case ((DataType.INT32 | DataType.INT64 | LogicalType.TIMESTAMP), int()) if not isinstance(value, bool):
            if -_LIMITS[kind] <= value < _LIMITS[kind]:
                return value
        case ((DataType.FLOAT | DataType.DOUBLE), (int() | float())) if not isinstance(value, bool):
            return float(value)
        case LogicalType.DATE, str() if _is_date(value):
            return int(value.replace("-", ""))
        case LogicalType.BLOB, (str() | bytes()):
            return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
        case _ if kind in _TEXTS and value is not None:
            return (value if isinstance(value, str) else constant.text).encode("utf-8", "surrogateescape")
    raise MetadataRefused(
        f"Fail to insert measurements [{name}] caused by "
        f"[data type is not consistent, input {constant.text[:60]}, registered {kind.name}]"
    )
