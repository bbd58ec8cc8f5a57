"""The result of a query in standard SQL, whose pages arrive in Arrow's format."""

import json
from collections.abc import Iterator
from datetime import UTC, tzinfo
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa

from iotdb_cluster.client.connections.statuses import check, typed
from iotdb_cluster.client.encoding.pages import Column, Page, plain_floats
from iotdb_cluster.client.result import QueryHandle, Result, arrow_time, frame_of, import_optional
from iotdb_cluster.columns.arrow_arrays import ARROW
from iotdb_cluster.errors import MalformedInput, RemoteError
from iotdb_cluster.protocol.postgres.interval_text import interval_text
from iotdb_cluster.protocol.postgres.pg_types import pg_type_of
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.types.messages.wording import warning_text
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

if TYPE_CHECKING:
    from pandas import DataFrame

_DATA_TYPES = {kind: data_type for data_type, kind in ARROW.items()}
_DAY_US = 86_400_000_000
_YEAR_US = 36_525 * _DAY_US // 100


class _ArrowPage(Page):
    """A page that is an Arrow table. Its numpy columns are made only if somebody asks for them."""

    table: pa.Table
    zone: tzinfo

    def __init__(self, table: pa.Table, zone: tzinfo) -> None:
        self.__dict__.update(table=table, zone=zone)

    def __len__(self) -> int:
        return len(self.table)

    @property
    def times(self) -> Any:
        return np.zeros(len(self), np.int64)

    @cached_property
    def columns(self) -> tuple[Column, ...]:
        return tuple(_numpy_column(_typed(column.combine_chunks(), UTC), self.zone) for column in self.table.columns)

    def rows_from(self, first: int) -> Page:
        return _ArrowPage(self.table.slice(first), self.zone)


class StandardResult(Result):
    """The rows of a query in standard SQL. They are read like those of any `Result`.

    `has_time` is False, because the time is a column like any other. `type_names` are those of PostgreSQL, and `types`
    has TEXT for each type that no series has. Values are datetimes in the session's zone, dates, times, decimals, bytes
    and lists. An interval is a duration, in which a year has 365.25 days and a month 30, as for `extract(epoch ...)`.
    """

    def _begin(self, opened: QueryHandle) -> None:
        self._opened = opened
        self.precision = opened.login.precision
        self.zone = zone_of(normalised(opened.first.timeZone))
        try:
            self._sent_schema = pa.ipc.read_schema(pa.py_buffer(opened.first.parts[0]))
        except (IndexError, OSError, pa.ArrowException) as error:
            raise MalformedInput(f"the result has no valid list of columns: {error}") from error
        self.columns = tuple(self._sent_schema.names)
        self.types = tuple(_DATA_TYPES.get(kind, DataType.TEXT) for kind in self._sent_schema.types)
        self.type_names = tuple(pg_type_of(kind).sql_name for kind in self._sent_schema.types)
        self.has_time = False
        self.operation = ""

    @property
    def schema(self) -> pa.Schema:
        """The Arrow schema of the result. Times are timestamps in the session's zone."""
        return self._as_arrow(self._joined([])).schema

    def to_pandas(self, *, dates: bool = False) -> DataFrame:
        """Return all remaining rows as a DataFrame. This needs pandas.

        Decimals become integers if they are whole by their type and fit, and otherwise floats.
        """
        import_optional("pandas")  # Without it, no row may be consumed.
        table = self.to_arrow()
        return frame_of(pa.table(list(map(_without_decimals, table.columns)), names=table.column_names))

    def _with_dates(self, table: pa.Table) -> pa.Table:
        return table

    def _joined(self, pages: list[Page]) -> Page:
        tables = [page.table for page in pages if isinstance(page, _ArrowPage)]
        if not tables:
            nothing = [pa.nulls(0, kind) for kind in self._sent_schema.types]
            tables = [pa.Table.from_arrays(nothing, schema=self._sent_schema)]
        return _ArrowPage(pa.concat_tables(tables), self.zone)

    def _as_arrow(self, page: Page) -> pa.Table:
        assert isinstance(page, _ArrowPage)
        convert = _printable if self.has_texts else _typed
        columns = [
            pa.chunked_array([convert(chunk, self.zone) for chunk in each.chunks]) for each in page.table.columns
        ]
        return pa.Table.from_arrays(columns, names=self.columns)

    def _all_pages(self) -> Iterator[Page]:
        opened = self._opened
        answer = opened.first
        parts = answer.parts[1:]
        while not self._is_over:
            self._is_over = answer.isAll
            # The next page is requested before the present one is used.
            arguments = opened.login.session_id, answer.resultId
            ahead = (
                None
                if answer.isAll
                else opened.login.client.start_call("fetchStandardSql", arguments, opened.timeout_ms)
            )
            if page := _ArrowPage(self._decoded(parts), self.zone):
                yield page
            if ahead is None or self._is_over:
                return
            try:
                ahead.block(None)
                answer = ahead.result()
            except RemoteError as error:
                raise typed(error) from error
            check(answer.status)
            opened.on_message(warning_text(answer.warnings))
            parts = answer.parts

    def _decoded(self, parts: list[bytes]) -> pa.Table:
        try:
            batches = [pa.ipc.read_record_batch(pa.py_buffer(part), self._sent_schema) for part in parts]
            table = pa.Table.from_batches(batches, self._sent_schema)
            table.validate(full=True)
        except (OSError, pa.ArrowException) as error:
            raise MalformedInput(f"a page of the result is not valid: {error}") from error
        return table

    def _close_on_node(self) -> None:
        opened = self._opened
        opened.login.client.call(
            "closeStandardSql", (opened.login.session_id, opened.first.resultId), opened.timeout_ms
        )


def _typed(values: pa.Array, zone: tzinfo) -> pa.Array:
    """Give times their zone, and turn intervals into durations, which pandas and Parquet have."""
    kind = values.type
    if pa.types.is_timestamp(kind) and kind.tz:
        return values.cast(arrow_time(zone, Precision.US))
    if pa.types.is_interval(kind):
        return pa.array([each and _microseconds_of(each) for each in values.to_pylist()], pa.duration("us"))
    if pa.types.is_list(kind) and len(values):
        whole = pa.concat_arrays([values])  # Arrow refuses a mask together with the offsets of a slice.
        return pa.ListArray.from_arrays(whole.offsets, _typed(whole.values, zone), mask=whole.is_null())
    if pa.types.is_list(kind):
        return pa.nulls(0, pa.list_(_typed(values.values, zone).type))
    return values.storage if isinstance(values, pa.ExtensionArray) else values


def _microseconds_of(interval: pa.MonthDayNano) -> int:
    years = int(interval.months / 12)
    days = 30 * (interval.months - 12 * years) + interval.days
    return int(years * _YEAR_US + days * _DAY_US + interval.nanoseconds // 1000)


def _printable(values: pa.Array, zone: tzinfo) -> pa.Array:
    kind = values.type
    if pa.types.is_interval(kind):
        return pa.array([each and interval_text(each) for each in values.to_pylist()], pa.string())
    if pa.types.is_list(kind):
        rows = _numpy_column(_typed(values, UTC), zone).to_list()
        texts = [None if row is None else json.dumps(row, ensure_ascii=False, default=str) for row in rows]
        return pa.array(texts, pa.string())
    if pa.types.is_temporal(kind) and not getattr(kind, "tz", None):
        return values.cast(pa.string())
    return _typed(values, zone)


def _numpy_column(values: pa.Array, zone: tzinfo) -> Column:
    """Convert a column whose times are in UTC. Only numbers and booleans get an array of their own type."""
    valid = values.is_valid().to_numpy(zero_copy_only=False) if values.null_count else None
    kind = values.type
    if pa.types.is_boolean(kind) or pa.types.is_integer(kind) or pa.types.is_floating(kind):
        filled = values.fill_null(pa.scalar(0).cast(kind)) if values.null_count else values
        return Column(filled.to_numpy(zero_copy_only=False), valid)
    return Column(np.fromiter(_python_values(values, zone), object, len(values)), valid)


def _python_values(values: pa.Array, zone: tzinfo) -> list[Any]:
    if pa.types.is_list(values.type):
        return [_python_values(row.values, zone) if row.is_valid else None for row in values]
    if pa.types.is_timestamp(values.type) and values.type.tz:
        # Arrow would take the rules of the zone from the system's files.
        clocks = values.cast(pa.timestamp("us")).to_pylist()
        return [each and each.replace(tzinfo=UTC).astimezone(zone) for each in clocks]
    return list(plain_floats(values).to_pylist())


def _without_decimals(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if not pa.types.is_decimal(column.type):
        return column
    texts = column.cast(pa.string())  # Arrow's own cast to a float does not always find the nearest one.
    try:
        return column.cast(pa.int64()) if column.type.scale == 0 else texts.cast(pa.float64())
    except pa.ArrowInvalid:
        return texts.cast(pa.float64())
