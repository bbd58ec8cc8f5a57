"""The result of a query: columns with their types, and rows that arrive in pages."""

# Some types are imported only for the type checker. Without this, `inspect.signature` would fail on public methods.
from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, tzinfo
from functools import lru_cache
from importlib import import_module
from operator import length_hint
from time import monotonic
from typing import TYPE_CHECKING, Any, Self

import numpy as np
import pyarrow as pa
from pyarrow.compute import SetLookupOptions, call_function

from iotdb_cluster.client.connections.logins import Login
from iotdb_cluster.client.connections.one_thread import UNCHECKED, Turn
from iotdb_cluster.client.connections.statuses import check, had_no_effect, typed
from iotdb_cluster.client.encoding.pages import AS_BYTES, Column, Page, decode_rows, decode_series, joined, side_by_side
from iotdb_cluster.client.tables.arrow import TYPE_NAME
from iotdb_cluster.columns import frames
from iotdb_cluster.columns.arrow_arrays import ARROW, NotUtf8, column_to_arrow
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import (
    ClusterError,
    CommandRefused,
    MalformedInput,
    OutcomeUnknown,
    RemoteError,
    RequestError,
    ValueRefused,
)
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.dates.datetimes import date_text
from iotdb_cluster.types.dialect import SqlDialect
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType
from iotdb_cluster.zone_rules import is_utc

if TYPE_CHECKING:
    from pandas import DataFrame

_DATA_TYPES = {kind: data_type for data_type, kind in ARROW.items()}
_SMALL_PAGE_ROWS = 1_000
"""Larger pages are converted by Arrow itself, which is faster for strings."""

TIME = "Time"
"""The name of the column of times; the same as in JDBC."""


_NAMES_TIME = re.compile(r"(?:min|max)_time\(.*\)", re.IGNORECASE | re.DOTALL)
"""An INT64 column with such a name holds times."""


@dataclass(frozen=True, slots=True)
class QueryHandle:
    """An open query on a node."""

    login: Login
    first: Any
    """The node's first response, a `QueryAnswer` or a `StandardSqlAnswer`.

    If it has `isAll`, there are no more rows, and the query is closed.
    """
    timeout_ms: int
    on_message: Callable[[str | None], None] = lambda _: None
    """Gets the message of each later page, which may have new warnings."""


class _BegunPage:
    """A page of a result that iteration hands out row by row.

    Another reading method can take over the rows that are left.
    """

    def __init__(self, page: Page, *, has_time: bool) -> None:
        self._page = page
        columns = [column.to_list() for column in page.columns]
        if has_time:
            columns.insert(0, page.times.tolist())
        self._first_column = columns[0] if columns else []
        # This iterator knows how far the rows have come, so no row needs to be counted.
        self._position = iter(self._first_column)
        self.rows = zip(self._position, *columns[1:], strict=False)

    @property
    def left(self) -> int:
        """The number of rows that were not handed out yet."""
        return length_hint(self._position)

    def take_rest(self) -> Page:
        """Return the rows that are left as a page, and end the iterator `rows`."""
        rest = self._page.rows_from(len(self._page) - self.left)
        self._first_column.clear()
        return rest


class Result:
    """The rows of one query, which are read once from the first to the last. A context manager.

    The ways of reading may be mixed: each continues with the row after the last one that was returned. A result shares
    the connection of its session, so only one thread may use them at a time.

    `columns` are the labels without the time, with the `types` in the same order; a label may occur twice. Iteration
    gives rows: tuples with a value for each column, or None. If `has_time` is True, the first value is the
    time: a number of `precision`, usually milliseconds, since 1970 UTC.

    A BLOB is a string if it is UTF-8, and otherwise `bytes`. One such value makes its column in an Arrow table binary.

    Without alignment (DISABLE ALIGN) each series has its own pages, so all rows are fetched before the first one is
    returned.

    If a node fails before its first response, a `repeatable` query may run again on the next node. `read` may also run
    it again if the node fails later, but before any row was returned. Otherwise, `OutcomeUnknown` or `Unreachable` is
    raised: the rows so far are right, but incomplete.
    """

    def __init__(
        self,
        statement: str,
        fetch_size: int,
        ask: Callable[[], QueryHandle],
        zone: tzinfo = UTC,
        *,
        repeatable: bool = True,
        dialect: str = SqlDialect.CURRENT,
        turn: Turn = UNCHECKED,
        warn: Callable[[str], None] | None = None,
    ) -> None:
        self.statement = statement
        self.zone = zone
        """The session's time zone. Arrow tables and DataFrames have their times in it."""
        self._fetch_size = fetch_size
        self._ask = ask
        self.on_rows: Callable[[int], None] | None = None
        """Called after each page with the number of rows so far.

        `read` calls it only if another way of reading has begun.
        """
        self.keeps_bytes = False
        """For Arrow tables: texts that are not UTF-8 make their column binary, instead of losing bytes.

        Pages may differ in the types of such a column. Set this before the first row is read.
        """
        self.has_texts = False
        """For Arrow tables of standard SQL: dates, local times, intervals and arrays become strings, for CSV and JSON.

        Set this before the first row is read.
        """
        self._may_run_again = repeatable
        self._is_over = False
        self._was_cut_off = False
        """True if `close` has ended the query before its last page was fetched."""
        self._pages: Iterator[Page] | None = None
        self._begun: _BegunPage | None = None
        self._rows_fetched = 0
        self._failure: BaseException | None = None
        self._turn = turn
        self._warn = warn
        self._dialect = dialect
        self._begin(ask())

    def _begin(self, opened: QueryHandle) -> None:
        answer = opened.first.answer
        self._opened = opened
        self.precision = opened.login.precision
        """The unit of the cluster's times."""
        self.columns: tuple[str, ...] = tuple(answer.columns)
        self.types: tuple[DataType, ...] = tuple(map(DataType.__members__.__getitem__, answer.dataTypeList))
        if len(self.types) != len(self.columns):
            raise MalformedInput(f"{len(self.columns)} columns and {len(self.types)} types")
        self.type_names: tuple[str, ...] = tuple(opened.first.types or answer.dataTypeList or ())
        """The name of each column's type as clients of Apache IoTDB 2 know it, such as BLOB."""
        self.has_time: bool = not answer.ignoreTimeStamp
        self.operation: str = answer.operationType or ""
        distinct = dict(zip(self.columns, self.types, strict=True))
        place_of = {label: place for place, label in enumerate(distinct)}
        self._distinct = tuple(distinct.values())
        self._places = [place_of[label] for label in self.columns]
        self._is_aligned = answer.nonAlignQueryDataSet is None

    def pages(self) -> Iterator[Page]:
        """Yield the remaining rows in pages that are never empty. The next page is requested in the meantime."""
        while (page := self._next_page()) is not None:
            yield page

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        while True:
            if self._begun is None or not self._begun.left:
                page = self._next_page()
                if page is None:
                    return
                self._begun = _BegunPage(page, has_time=self.has_time)
            yield from self._begun.rows

    def read(self) -> Page:
        """Return all remaining rows as one page.

        Issues a `DataWarning` if an earlier read took them all, or if `close` has cut the result off.

        If the node fails before any row was returned, a `repeatable` query runs once more, unless the failed read took
        as long as the timeout.
        """
        with self._turn:
            self._check_unbroken()
            self._warn_if_cut_off()
            rows_before = self._rows_fetched
            try:
                pages = self._read_untouched() if self._pages is None else list(iter(self._take_page, None))
            except BaseException as error:
                self._failure = error
                raise
        if rows_before and not pages and not self._was_cut_off and self._warn is not None:
            self._warn(
                f"this result was read before, so none of its {rows_before:,} {plural(rows_before, 'row')} is left. "
                "Keep the first DataFrame or table in a variable, or run the query again"
            )
        return self._joined(pages)

    def _joined(self, pages: list[Page]) -> Page:
        return joined(pages, self.types)

    def _read_untouched(self) -> list[Page]:
        """Fetch all pages of a result of which no row was returned yet, so that the query may still run again."""
        while True:
            begun_s = monotonic()
            try:
                pages = list(self._all_pages())
            except RequestError as error:
                self.close()
                was_slow = (monotonic() - begun_s) * 1000 >= self._opened.timeout_ms
                is_worth_retry = isinstance(error, OutcomeUnknown) or had_no_effect(error)
                if was_slow or not self._may_run_again or not is_worth_retry:
                    raise
                self._may_run_again = False
                self._is_over = False
                self._was_cut_off = False
                self._begin(self._ask())
            else:
                self._pages = iter(())
                self._rows_fetched = sum(map(len, pages))
                return pages

    def _warn_if_cut_off(self) -> None:
        if self._was_cut_off and self._warn is not None:
            self._warn("this result was closed before its end, so rows are missing. Read it before you close it")

    def _next_page(self) -> Page | None:
        """Return the next rows as `_take_page` does.

        At the end, issue a `DataWarning` if `close` has cut the result off.
        """
        page = self._take_page()
        if page is None:
            self._warn_if_cut_off()
        return page

    def _take_page(self) -> Page | None:
        """Return the rest of the page that iteration has begun, or else the next page. None at the end."""
        with self._turn:
            self._check_unbroken()
            begun, self._begun = self._begun, None
            if begun is not None and begun.left:
                return begun.take_rest()
            if self._pages is None:
                self._pages = self._all_pages()
            try:
                page = next(self._pages, None)
                if page is not None:
                    self._rows_fetched += len(page)
                    if self.on_rows is not None:
                        self.on_rows(self._rows_fetched)
            except BaseException as error:
                self._failure = error
                raise
            return page

    def _check_unbroken(self) -> None:
        """Raise an error if an earlier read has failed.

        That read has lost pages, which a later one would silently skip.
        """
        if isinstance(self._failure, RequestError):
            raise self._failure
        if self._failure is not None:
            raise RequestError(
                f"an earlier read of this result ended with {type(self._failure).__name__}, so rows are missing: "
                "run the query again"
            )

    @property
    def schema(self) -> pa.Schema:
        """The Arrow schema of the result. Times are timestamps in the session's zone.

        That also goes for the columns of `min_time` and `max_time`. If Arrow cannot name the zone, UTC is used.
        """
        fields = [
            pa.field(label, self._arrow_type(label, kind), metadata={TYPE_NAME: name})
            for label, kind, name in zip(self.columns, self.types, self.type_names, strict=True)
        ]
        return pa.schema([pa.field(TIME, self._time, nullable=False), *fields] if self.has_time else fields)

    def to_arrow(self, *, dates: bool = False) -> pa.Table:
        """Return all remaining rows as an Arrow table.

        With `dates`, a DATE is a date instead of a number such as 20250131. TIMESTAMP series, and aggregates of times
        under any alias, are then timestamps in the session's zone.
        """
        table = self._as_arrow(self.read())
        return self._with_dates(table) if dates else table

    def tables(self) -> Iterator[pa.Table]:
        """Yield the remaining rows as Arrow tables, one for each page."""
        return map(self._as_arrow, self.pages())

    def to_pandas(self, *, dates: bool = False) -> DataFrame:
        """Return all remaining rows as a DataFrame that has the times as its index. This needs pandas.

        Integer columns with gaps become floats, or `Int64` if a float would round them. `dates` is as for `to_arrow`.
        """
        import_optional("pandas")  # Without it, no row may be consumed.
        frame = frame_of(self.to_arrow(dates=dates))
        return frame.set_index(TIME) if self.has_time else frame

    def close(self) -> None:
        """Close the query on the node; a second call does nothing."""
        if self._is_over:
            return
        with self._turn:
            self._is_over = True
            self._was_cut_off = True
            if not self._opened.first.isAll:
                with suppress(ClusterError):
                    self._close_on_node()

    def _close_on_node(self) -> None:
        opened = self._opened
        request = structs.TSCloseOperationReq(sessionId=opened.login.session_id, queryId=opened.first.answer.queryId)
        opened.login.client.call("closeOperation", (request,), opened.timeout_ms)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def _time(self) -> pa.DataType:
        """Arrow's type for the times. It is made on demand: pyarrow then imports pandas, which takes half a second."""
        return arrow_time(self.zone, self.precision)

    def _with_dates(self, table: pa.Table) -> pa.Table:
        from iotdb_cluster.client.statement_trees import labels_of_times

        of_times = labels_of_times(self.statement, self._dialect, self.columns)
        for place, (label, type_name) in enumerate(zip(self.columns, self.type_names, strict=True), int(self.has_time)):
            column = table.column(place)
            if type_name == LogicalType.DATE.name:
                column = _as_dates(label, column)
            elif type_name == LogicalType.TIMESTAMP.name or (label in of_times and column.type == pa.int64()):
                column = column.cast(self._time)
            else:
                continue
            table = table.set_column(place, table.field(place).with_type(column.type), column)
        return table

    def _as_arrow(self, page: Page) -> pa.Table:
        kinds = map(self._arrow_type, self.columns, self.types, strict=False)
        arrays = [_arrow(column, kind) for column, kind in zip(page.columns, kinds, strict=True)]
        if self.has_time:
            arrays.insert(0, _arrow(Column(page.times), pa.int64()).cast(self._time))
        fields = [field.with_type(array.type) for field, array in zip(self.schema, arrays, strict=True)]
        return pa.table(arrays, schema=pa.schema(fields))

    def _arrow_type(self, label: str, data_type: DataType) -> pa.DataType:
        return self._time if data_type is DataType.INT64 and _NAMES_TIME.fullmatch(label) else ARROW[data_type]

    def _all_pages(self) -> Iterator[Page]:
        errors = self._decoding_errors()
        if self._is_aligned:
            for answer in self._answers():
                page = decode_rows(answer.queryDataSet, self._distinct, errors) if answer.queryDataSet else None
                if page:
                    yield page.select(self._places)
            return
        parts = [decode_series(answer.nonAlignQueryDataSet, self._distinct, errors) for answer in self._answers()]
        series = [joined(pages, [kind]) for *pages, kind in zip(*parts, self._distinct, strict=True)]
        if page := side_by_side(series):
            yield page.select(self._places)

    def _decoding_errors(self) -> list[str]:
        """Return for each distinct column how to decode values that are not UTF-8, in the form of `decode_rows`."""
        if self.keeps_bytes:
            return ["surrogateescape"] * len(self._distinct)
        type_names = dict(zip(self.columns, self.type_names, strict=True))
        return [AS_BYTES if name == LogicalType.BLOB.name else "replace" for name in type_names.values()]

    def _answers(self) -> Iterator[Any]:
        """Yield the node's responses with the pages. The next one is requested before the present one is used."""
        answer = self._opened.first.answer
        if self._opened.first.isAll and not self._is_over:
            self._is_over = True
            yield answer
        while not self._is_over:
            ahead = self._next()
            yield answer
            if self._is_over:
                return
            try:
                ahead.block(None)
                answer = ahead.result()
                check(answer.status)
            except RemoteError as error:
                raise typed(error) from error
            self._opened.on_message(answer.status.statusType.message)
            if not answer.hasResultSet:
                self._is_over = True

    def _next(self) -> Pending[Any]:
        opened = self._opened
        request = structs.TSFetchResultsReq(
            sessionId=opened.login.session_id,
            statement=self.statement,
            fetchSize=self._fetch_size,
            queryId=opened.first.answer.queryId,
            isAlign=self._is_aligned,
        )
        return opened.login.client.start_call("fetchResults", (request,), opened.timeout_ms)


def frame_of(table: pa.Table) -> DataFrame:
    """Convert a table for pandas, without rounding large integers in columns with gaps."""
    pandas = import_optional("pandas")
    frame: DataFrame = table.to_pandas()
    for place, column in enumerate(table.columns):
        if column.null_count and _has_large_integers(column):
            frame.isetitem(place, column.to_pandas(types_mapper={pa.int64(): pandas.Int64Dtype()}.get))
        elif pa.types.is_timestamp(column.type) and is_utc(column.type.tz or ""):
            # Arrow has read the system's file of UTC, which a container's mount may have overwritten.
            frame.isetitem(place, frame.iloc[:, place].dt.tz_convert(UTC))
    return frame


def import_optional(module: str) -> Any:
    """Import an optional library. If it is missing, raise `CommandRefused` with the command that installs it."""
    try:
        return import_module(module)
    except ImportError:
        raise CommandRefused(f"this needs {module}: pip install {module}") from None


@lru_cache
def arrow_time(zone: tzinfo, precision: Precision) -> pa.DataType:
    """Return Arrow's type for timestamps in a zone, or in UTC if Arrow cannot name the zone, such as +08:00:30."""
    try:
        return pa.timestamp(precision.value, zone)
    except pa.ArrowInvalid:
        return pa.timestamp(precision.value, UTC)


def _small_arrow(column: Column, data_type: DataType) -> pa.Array:
    """Convert a short column without `pa.array`, which imports pandas if that is installed. Raises `NotUtf8`."""
    if data_type is DataType.TEXT:
        texts = [text.encode("utf-8", "surrogateescape") if isinstance(text, str) else text for text in column.values]
        values = np.array(texts, object)
    else:
        values = np.array(column.values, NATIVE[data_type])
    return column_to_arrow(frames.Column(values, column.valid), data_type)


def _arrow(column: Column, kind: pa.DataType) -> pa.Array:
    if len(column.values) <= _SMALL_PAGE_ROWS and kind in _DATA_TYPES:
        with suppress(NotUtf8):  # Such a column becomes a binary one below.
            return _small_arrow(column, _DATA_TYPES[kind])
    mask = None if column.valid is None else np.logical_not(column.valid)
    if pa.types.is_timestamp(kind):
        return pa.array(column.values, pa.int64(), mask=mask).cast(kind)
    try:
        return pa.array(column.values, kind, mask=mask, from_pandas=False)
    except UnicodeEncodeError, pa.ArrowInvalid:
        texts = [
            text.encode("utf-8", "surrogateescape") if isinstance(text, str) else text for text in column.to_list()
        ]
        return pa.array(texts, pa.binary())


def _as_dates(label: str, numbers: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert the numbers of a DATE column, such as 20250131. Raises `ValueRefused` for one that is no date."""
    distinct = numbers.drop_null().unique()
    days = []
    for number in distinct.to_pylist():
        try:
            days.append(date.fromisoformat(date_text(number)))
        except ValueError:
            raise ValueRefused(
                f"{label} has the number {number}, which is no date: read it without dates=True"
            ) from None
    return pa.array(days, pa.date32()).take(call_function("index_in", [numbers], SetLookupOptions(distinct)))


def _has_large_integers(column: pa.ChunkedArray) -> bool:
    if not pa.types.is_int64(column.type):
        return False
    is_large = call_function("greater", [call_function("abs", [column]), 2**53])
    return bool(call_function("any", [is_large]).as_py())
