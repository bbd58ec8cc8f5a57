"""Converts the constants in INSERT statements of the current dialect to values of the types of their series."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from iotdb_cluster.columns.values import advice_for_text, rounding_error
from iotdb_cluster.errors import MetadataRefused, RequestError
from iotdb_cluster.server.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.ingest.layout import RowColumn
from iotdb_cluster.server.requests.ingest.typed_rows import TypedRow, column_for, packed_cells
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.statements import InsertRows
from iotdb_cluster.types.dates.datetimes import date_number
from iotdb_cluster.types.messages.overwrites import given_with_alias
from iotdb_cluster.types.paths import check_device, series_path, split_series
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, STRING_TYPES, DataType, LogicalType
from iotdb_cluster.types.write_rules import CURRENT_WRITES

_LIMITS = {DataType.INT32: 1 << 31, DataType.INT64: 1 << 63, LogicalType.TIMESTAMP: 1 << 63}


class StatementRows[Row](NamedTuple):
    """The rows of an INSERT that can be written, and the error of the first row that cannot."""

    rows: Sequence[Row]
    refusal: RequestError | None = None


@dataclass(slots=True)
class LiteralRows:
    """Converts the constants of INSERT statements to typed rows.

    It remembers the types of the series that earlier statements will create, so that later statements use them.
    """

    now: int
    takes_bytes_as_text: bool = False
    """If True, a string series stores the bytes of `X'6f6b'`, as it does from a table. IoTDB stores that literal."""
    kinds: dict[str, SqlType] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    """The measurement name of each looked-up path. It differs from the path's last node if that is an alias."""

    async def read_types(self, statements: Sequence[InsertRows], finder: CatalogReader) -> None:
        """Look up the types of all existing series that these statements write to."""
        series = {series_path(each.device, name) for each in statements for name in each.measurements}
        for path, found in (await finder.named(sorted(series))).items():
            for known in found:
                self.kinds[known.path] = known.schema.logical_type or known.data_type
                self.names[path] = split_series(known.path)[1]

    def rows_of(self, statement: InsertRows) -> StatementRows[TypedRow]:
        """Convert the rows of a statement to typed rows. A row with a value of a wrong type is left out.

        The result has the error of the first such row. An error that refuses all rows is raised.
        """
        device = statement.device
        check_device(device)
        columns: list[RowColumn] = []
        cells: list[list[bytes | None]] = []
        refusals: dict[int, RequestError] = {}
        for written, constants in zip(statement.measurements, zip(*statement.rows, strict=True), strict=True):
            given = [constant for constant in constants if constant.value is not None]
            if not given:
                continue
            name = self.names.get(series_path(device, written), written)
            if name != written and name in statement.measurements:
                raise given_with_alias(name)
            if (path := series_path(device, name)) not in self.kinds:
                self.kinds[path] = _type_of_new(given)
            kind = self.kinds[path]
            if self.takes_bytes_as_text and kind in STRING_TYPES:
                constants = tuple(map(_decoded, constants))
            columns.append(column_for(name, kind, is_aligned=statement.aligned))
            cells.append(_cells_of(constants, kind, name, refusals))
        rows: list[TypedRow] = []
        times = statement.times or [self.now] * len(statement.rows)
        for number, (time, *row) in enumerate(zip(times, *cells, strict=True)):
            if number not in refusals:
                own = tuple([column for column, value in zip(columns, row, strict=True) if value is not None])
                rows.append(TypedRow(device, time, own, [value for value in row if value is not None]))
        return StatementRows(rows, refusals[min(refusals)] if refusals else None)


def _cells_of(
    constants: Sequence[Constant], kind: SqlType, name: str, refusals: dict[int, RequestError]
) -> list[bytes | None]:
    """Convert the constants of one measurement to encoded values, with None for a null or an invalid constant.

    `refusals` gets the first error of each row, by the row's position.
    """
    values = {}
    for number, constant in enumerate(constants):
        if constant.value is not None:
            try:
                values[number] = value_of(constant, kind, name)
            except RequestError as refusal:
                refusals.setdefault(number, refusal.detached())
    packed = dict(zip(values, packed_cells(list(values.values()), kind), strict=True))
    return [packed.get(number) for number in range(len(constants))]


def _decoded(constant: Constant) -> Constant:
    value = constant.value
    return Constant(value.decode("utf-8", "surrogateescape"), constant.text) if isinstance(value, bytes) else constant


def _type_of_new(constants: Sequence[Constant]) -> SqlType:
    first = constants[0]
    is_time = type(first.value) is int and not first.text.lstrip("-").isdecimal()
    return DataType.INT64 if is_time else CURRENT_WRITES.type_of_new([each.value for each in constants])


def value_of(constant: Constant, kind: SqlType, name: str) -> bool | int | float | bytes:
    """Convert a constant to a value of the given type. Raises `MetadataRefused` (303) if it does not fit.

    `WrongType` is raised instead for an INT64 beyond 2^53 that a FLOAT or DOUBLE would round, and for a number beyond
    their range.
    """
    value = constant.value
    match kind, value:
        case DataType.BOOLEAN, (bool() | 0 | 1):
            return bool(value)
        case ((DataType.INT32 | DataType.INT64 | LogicalType.TIMESTAMP), int()) if not isinstance(value, bool):
            if -_LIMITS[kind] <= value < _LIMITS[kind]:
                return value
        case ((DataType.FLOAT | DataType.DOUBLE), (int() | float())) if not isinstance(value, bool):
            text = str(value) if isinstance(value, int) else constant.text
            if abs(value) > EXACT_IN_DOUBLE and (error := rounding_error(text, stored_as(kind), name)):
                raise error
            return float(value)
        case LogicalType.DATE, (str() | int()):
            # A date without quotes, as DB-API sends it, has been parsed as the timestamp of its midnight.
            with suppress(ValueError):
                return date_number(value if isinstance(value, str) else constant.text)
        case LogicalType.BLOB, (str() | bytes()):
            return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
        case _ if kind in STRING_TYPES and value is not None:
            return (value if isinstance(value, str) else constant.text).encode("utf-8", "surrogateescape")
    advice = advice_for_text(constant.text, kind) if isinstance(kind, DataType) else ""
    raise MetadataRefused(
        f"Fail to insert measurements [{name}] caused by "
        f"[data type is not consistent, input {constant.text[:60]}, registered {kind.name}]{advice}"
    )
