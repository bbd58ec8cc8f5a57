"""The query caches of a connection: translations, types and constants, but never rows of a table.

The pushdown removes from a query the conditions that the nodes apply. What remains is the query's *shape*. A dashboard
panel usually has the same shape for all its time ranges and devices. While that shape is cached, it is not translated,
checked and bound again.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import duckdb
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import PARAMETER
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

SHAPES_MAX_COUNT = 64
_SHAPE_MAX_SIZE = 20_000
"""The size of the largest query that is cached: the characters of its translation, plus 20 per column it reads."""
_COLUMN_SIZE = 20
_CHECKED_MAX_CHARACTERS = 100_000
_TYPES_MAX_CHARACTERS = 100_000
_VALUES_MAX_CHARACTERS = 200_000


def shape_of(tree: exp.Expr) -> tuple[object, ...]:
    """Return a cache key for a query's tree. Two trees have the same key only if they are equal.

    sqlglot's own equality compares hashes, and ignores the case of some names.
    """
    parts: list[object] = []
    pending: list[object] = [tree]
    while pending:
        value = pending.pop()
        if isinstance(value, exp.Expr):
            parts += (type(value), value.meta_get(PARAMETER), tuple(value.args))
            pending += value.args.values()
        elif isinstance(value, list):
            parts += (list, len(value))
            pending += value
        else:
            parts.append(value)
    return tuple(parts)


class Source:
    """A scan, or rows in memory, as an Arrow stream. DuckDB asks for a new stream each time that it reads them."""

    def __init__(self, schema: pa.Schema) -> None:
        self.schema = schema
        self.read: Callable[[], Iterable[pa.RecordBatch]] | None = None
        """The function that produces the batches. Each run of a query sets its own."""
        self.error: Exception | None = None
        self.was_read = False
        """Whether a run has asked for batches. With `LIMIT 0`, for example, none does."""

    def __arrow_c_schema__(self) -> object:
        return self.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return pa.RecordBatchReader.from_batches(self.schema, self._batches()).__arrow_c_stream__()

    def _batches(self) -> Iterator[pa.RecordBatch]:
        assert self.read is not None
        self.was_read = True
        try:
            yield from self.read()
        except Exception as error:
            # DuckDB passes on only the text of a traceback.
            self.error = error
            raise


@dataclass(frozen=True, slots=True)
class BoundQuery:
    """A translated and checked query, with a cursor in which its sources are registered. It can run repeatedly."""

    sql: str
    cursor: duckdb.DuckDBPyConnection
    sources: dict[str, Source]
    relation: duckdb.DuckDBPyRelation
    schema: pa.Schema
    keeps_types: bool
    """True if each column of the result arrives in Arrow with the type that DuckDB has computed."""


class Shapes:
    """The caches of bound queries, types and constant values, used by one connection at a time.

    The keys of queries and values include the time zone.
    """

    def __init__(self) -> None:
        self.types: BoundedCache[str, str] = BoundedCache(_TYPES_MAX_CHARACTERS)
        """The types of expressions without columns."""
        self.checked: BoundedCache[Hashable, bool] = BoundedCache(_CHECKED_MAX_CHARACTERS)
        """The translations that have passed `check_statement`, in the form of `without_numbers`, with their sources."""
        self.values: BoundedCache[Hashable, list[tuple[Any, ...]]] = BoundedCache(_VALUES_MAX_CHARACTERS)
        """The values of constants, and the devices that meet conditions on tags."""
        self._idle: dict[Hashable, BoundQuery] = {}
        """The translated queries that are not running, with the one that has been idle longest first."""

    def keep_values(self, key: Hashable, values: list[tuple[Any, ...]]) -> None:
        size = len(repr((key, values)))
        if size <= _VALUES_MAX_CHARACTERS:
            self.values.put(key, values, size)

    def take(self, key: Hashable) -> BoundQuery | None:
        """Remove the translated query with this key from the cache and return it, if there is one.

        A cursor runs one query at a time, so the caller owns the query until it calls `keep`.
        """
        return self._idle.pop(key, None)

    def keep(self, key: Hashable, query: BoundQuery) -> None:
        """Put an idle query into the cache, or close it if it is too large or already cached."""
        size = len(query.sql) + _COLUMN_SIZE * sum(len(source.schema) for source in query.sources.values())
        if key in self._idle or size > _SHAPE_MAX_SIZE:
            query.cursor.close()
            return
        # An idle connection must not keep a listing of devices alive.
        for source in query.sources.values():
            source.read = None
        self._idle[key] = query
        if len(self._idle) > SHAPES_MAX_COUNT:
            self._idle.pop(next(iter(self._idle))).cursor.close()

    def close(self) -> None:
        while self._idle:
            self._idle.popitem()[1].cursor.close()
