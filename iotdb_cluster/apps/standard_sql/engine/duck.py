"""The DuckDB instance of one connection: its limits, its locked settings, its errors and the types of its results."""

import re
import tempfile
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

import duckdb
import pyarrow as pa
from duckdb.sqltypes import DuckDBPyType

from iotdb_cluster.apps.standard_sql.engine.meanings.translation import MACROS
from iotdb_cluster.apps.standard_sql.engine.memory import DuckMemory
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.system.free_space import NO_SPACE
from iotdb_cluster.types.dates.posix_zones import duckdb_zone

_MEANINGS = """
    SET GLOBAL integer_division = true;
    SET GLOBAL ieee_floating_point_ops = false;
"""

# DuckDB does not know the size of our sources, and would take a nested loop for an ASOF join of any size.
_PLANS = "SET GLOBAL asof_loop_join_threshold = 0;"

_LOCKS = """
    SET GLOBAL python_enable_replacements = false;
    SET allowed_configs = {changeable};
    SET enable_external_access = false;
    SET lock_configuration = true;
"""

_ARROW_TYPES = {
    "boolean": pa.bool_(),
    "smallint": pa.int16(),
    "integer": pa.int32(),
    "bigint": pa.int64(),
    "float": pa.float32(),
    "double": pa.float64(),
    "varchar": pa.string(),
    "blob": pa.binary(),
    "date": pa.date32(),
    "time": pa.time64("us"),
    "timestamp": pa.timestamp("us"),
    "timestamp with time zone": TIMESTAMPTZ,
    "interval": pa.month_day_nano_interval(),
}
"""The Arrow type for each DuckDB type that a result may have, besides decimals and lists."""

_INTERVAL_MAX_HOURS = 2_562_046

_WIDER_TYPES = {
    "tinyint": "SMALLINT",
    "utinyint": "SMALLINT",
    "usmallint": "INTEGER",
    "uinteger": "BIGINT",
    "ubigint": "DECIMAL(20, 0)",
    # This is the sum of integers. The sum of bigints is a decimal already.
    "hugeint": "BIGINT",
    "timestamp_s": "TIMESTAMP",
    "timestamp_ms": "TIMESTAMP",
    "timestamp_ns": "TIMESTAMP",
}

_STATES: list[tuple[type[duckdb.Error], str, SqlState]] = [
    (duckdb.ParserException, "", SqlState.SYNTAX_ERROR),
    (duckdb.CatalogException, "Table with name", SqlState.UNDEFINED_TABLE),
    (duckdb.CatalogException, "", SqlState.UNDEFINED_FUNCTION),
    (duckdb.BinderException, "No function matches|Cannot compare|Could not choose", SqlState.UNDEFINED_FUNCTION),
    (duckdb.BinderException, "Referenced column|does not have a column", SqlState.UNDEFINED_COLUMN),
    (duckdb.BinderException, "Referenced table", SqlState.UNDEFINED_TABLE),
    (duckdb.BinderException, "Ambiguous reference", SqlState.AMBIGUOUS_COLUMN),
    (duckdb.BinderException, "GROUP BY|aggregate", SqlState.GROUPING_ERROR),
    (duckdb.BinderException, "", SqlState.SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION),
    (duckdb.ConversionException, "out of range", SqlState.NUMERIC_VALUE_OUT_OF_RANGE),
    (duckdb.ConversionException, "", SqlState.INVALID_TEXT_REPRESENTATION),
    (duckdb.OutOfRangeException, "", SqlState.NUMERIC_VALUE_OUT_OF_RANGE),
    (duckdb.InvalidInputException, "Division by zero", SqlState.DIVISION_BY_ZERO),
    (duckdb.InvalidInputException, "More than one row", SqlState.CARDINALITY_VIOLATION),
    (duckdb.InvalidInputException, "", SqlState.DATA_EXCEPTION),
    (duckdb.OutOfMemoryException, "", SqlState.OUT_OF_MEMORY),
    (duckdb.PermissionException, "", SqlState.INSUFFICIENT_PRIVILEGE),
    (duckdb.NotImplementedException, "", SqlState.FEATURE_NOT_SUPPORTED),
    (duckdb.InterruptException, "", SqlState.QUERY_CANCELED),
]
"""Maps DuckDB's errors to SQLSTATE codes. The first row whose class and message pattern match an error applies."""

_OWN_MESSAGES = {
    SqlState.DIVISION_BY_ZERO: "division by zero",
    SqlState.CARDINALITY_VIOLATION: "more than one row returned by a subquery used as an expression",
}
"""Our replacements for the messages in which DuckDB recommends settings that users cannot change."""

_UNKNOWN_COLUMN = re.compile(r'(?:Referenced column|does not have a column named) "(.*?)"')
_UNKNOWN_FUNCTION = re.compile(r'Function with name "?(.*?)"? (?:does not exist|is not in the catalog)')


@dataclass(frozen=True, slots=True)
class Limits:
    """The resource limits of one connection's DuckDB."""

    memory_mb: int = 256
    threads: int = 1
    spill_directory: Path | None = None
    """The parent of the directory to which sorts, joins and groupings spill when they exceed the memory limit.

    Without it, they fail.
    """
    spill_mb: int = 1024
    shares_memory: bool = False
    """Whether the connections draw on a common memory budget.

    If so, `memory_mb` is only the initial limit, and `DuckMemory` can change it."""


def _own_directory(parent: Path) -> tempfile.TemporaryDirectory[str] | None:
    """Create a spill directory for one connection, or return None if the disk is full.

    The connection can then still run the queries that fit into its memory.
    """
    try:
        return tempfile.TemporaryDirectory(prefix="spill-", dir=parent)
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        return None


class Duck:
    """A locked-down DuckDB instance that reads no files, loads no extensions and opens no network connections.

    Even then, DuckDB permits files in its spill directory. So each connection has a directory of its own.
    """

    def __init__(self, limits: Limits) -> None:
        self._spill = None if limits.spill_directory is None else _own_directory(limits.spill_directory)
        self._connection = duckdb.connect(
            config={
                "autoinstall_known_extensions": False,
                "autoload_known_extensions": False,
                "memory_limit": f"{limits.memory_mb}MiB",
                "threads": limits.threads,
                "async_threads": 0,
                "temp_directory": self._spill.name if self._spill else "",
                "max_temp_directory_size": f"{limits.spill_mb}MiB",
            }
        )
        changeable = ["TimeZone", "memory_limit"] if limits.shares_memory else ["TimeZone"]
        self._connection.execute(_MEANINGS + _PLANS + MACROS + _LOCKS.format(changeable=changeable))
        self.memory = DuckMemory(self._connection.cursor(), limits.memory_mb)
        self._limits = limits
        self._has_actions = False
        self._time_zone: str | None = None

    def use_time_zone(self, time_zone: str) -> None:
        """Set the time zone of the queries that start from now on, in any cursor. Running queries keep theirs."""
        if time_zone != self._time_zone:
            self._connection.execute(f"SET GLOBAL TimeZone = {duckdb.ConstantExpression(duckdb_zone(time_zone))}")
            self._time_zone = time_zone

    def cursor(self) -> duckdb.DuckDBPyConnection:
        """Return a new cursor for one statement. Sources that are registered in the cursor disappear when it closes."""
        return self._connection.cursor()

    def define_action(self, name: str, action: Callable[[int], bool]) -> None:
        self._has_actions = True
        self._connection.create_function(
            name, action, [duckdb.sqltypes.INTEGER], duckdb.sqltypes.BOOLEAN, side_effects=True
        )

    def is_as_new(self) -> bool:
        """Tell whether another connection could reuse this DuckDB.

        That is not so after `define_action`, for example, because the action would act for the connection that defined
        it.
        """
        lacks_directory = self._spill is None and self._limits.spill_directory is not None
        if self._has_actions or lacks_directory or self.memory.limit_mb != self._limits.memory_mb:
            return False
        try:
            self._connection.execute("SELECT 1").fetchall()
        except duckdb.Error:
            return False  # After a fatal error, DuckDB refuses all statements.
        return True

    def has_spilled(self) -> bool:
        """Tell whether a query currently has temporary files. Any thread may call this."""
        if self._spill is None:
            return False
        # With its first temporary file, DuckDB marks the directory as its own. That mark stays after the query.
        return any(not file.name.endswith("_owner") for file in Path(self._spill.name).glob("*"))

    def out_of_memory(self) -> PgError:
        """Return the error for a query that ran out of memory.

        DuckDB's own message recommends settings that users cannot change.
        """
        setting = "pg_memory_limit_mb" if self._limits.shares_memory else "query_memory_limit_mb"
        cause = f"the query needs more than the {self.memory.limit_mb} MB of memory that it may use now"
        remedy = f"select fewer rows or columns, or raise {setting}"
        if self.memory.is_contested:
            cause += ", while other queries hold the rest"
            remedy = f"run it again when they have finished. If it still fails, {remedy}"
        return PgError(SqlState.OUT_OF_MEMORY, f"{cause}: {remedy}")

    def close(self) -> None:
        self.memory.close()
        self._connection.close()
        if self._spill is not None:
            self._spill.cleanup()


def with_postgres_types(relation: duckdb.DuckDBPyRelation) -> duckdb.DuckDBPyRelation:
    """Cast those columns of a DuckDB result whose types PostgreSQL lacks. The columns may lose their names."""
    positions = [f"#{number}" for number in range(1, len(relation.types) + 1)]
    columns = list(map(_for_arrow, positions, relation.types, strict=True))
    return relation if columns == positions else relation.project(", ".join(columns))


def survives_arrow(kind: DuckDBPyType) -> bool:
    """Tell whether DuckDB gets the same type and values back when it reads a result from Arrow.

    JSON would come back as text, and a long interval does not fit into Arrow.
    """
    return kind.id != "interval" and _cast_for(kind) is None and "JSON" not in str(kind)


def _for_arrow(column: str, kind: DuckDBPyType) -> str:
    if kind.id == "interval":
        # Arrow counts nanoseconds in 64 bits, and DuckDB lets them overflow.
        refusal = f"error('an interval has more than {_INTERVAL_MAX_HOURS} hours: select its epoch with extract')"
        return f"CASE WHEN abs(date_part('hour', {column})) > {_INTERVAL_MAX_HOURS} THEN {refusal} ELSE {column} END"
    cast = _cast_for(kind)
    return f"CAST({column} AS {cast})" if cast else column


def arrow_type(kind: DuckDBPyType) -> pa.DataType:
    """Return the Arrow type in which DuckDB delivers a column of this type, after `with_postgres_types` has cast the
    result."""
    if kind.id == "list":
        return pa.list_(arrow_type(_element_of(kind)))
    if kind.id == "decimal":
        digits = dict(kind.children)
        return pa.decimal128(digits["precision"], digits["scale"])
    return _ARROW_TYPES[kind.id]


def _element_of(kind: DuckDBPyType) -> DuckDBPyType:
    element = kind.children[0][1]
    assert isinstance(element, DuckDBPyType)
    return element


def _cast_for(kind: DuckDBPyType) -> str | None:
    if kind.id in _ARROW_TYPES or kind.id == "decimal":
        return None
    if kind.id == "list":
        element = _element_of(kind)
        cast = "VARCHAR" if element.id == "list" else _cast_for(element)
        return f"{cast}[]" if cast else None
    return _WIDER_TYPES.get(kind.id, "VARCHAR")


def error_of(error: BaseException, columns: Iterable[str] = ()) -> PgError:
    """Convert an error of DuckDB to a `PgError`.

    While rows are streaming, pyarrow passes on only the text of the error, so the class is derived from the text.
    `columns` are all columns of the query's tables, for the "did you mean" hint. DuckDB cannot suggest them, because it
    gets only the columns that are used.
    """
    kind, _, message = str(error).partition(" Error: ")
    error_class = getattr(duckdb, kind.title().replace(" ", "") + "Exception", type(error))
    # The rest quotes the translated statement, which the user has not written.
    message = re.split(r"\n+LINE \d+:|\n\s*Candidate (?:functions|macros)", message or kind)[0]
    for known_class, pattern, state in _STATES:
        if issubclass(error_class, known_class) and re.search(pattern, message):
            return PgError(state, _OWN_MESSAGES.get(state) or _with_own_hint(message, columns))
    return PgError(SqlState.INTERNAL_ERROR, message)


def _with_own_hint(message: str, columns: Iterable[str]) -> str:
    """Rewrite a message about an unknown column or function, suggesting only a name that is really similar.

    DuckDB always suggests a name, however different it is.
    """
    first_line, _, hint = message.partition("\n")
    suggested = re.findall(r'"(.*?)"', hint)
    if unknown := _UNKNOWN_COLUMN.search(first_line):
        return f'column "{unknown[1]}" does not exist{_suggestion(unknown[1], [*columns, *suggested])}'
    if unknown := _UNKNOWN_FUNCTION.search(first_line):
        return f"function {unknown[1]} does not exist{_suggestion(unknown[1], suggested)}"
    return message


def _suggestion(written: str, names: Iterable[str]) -> str:
    others = {name.lower(): name for name in names if name.lower() != written.lower()}
    close = get_close_matches(written.lower(), others, 1)
    return f': did you mean "{others[close[0]]}"?' if close else ""
