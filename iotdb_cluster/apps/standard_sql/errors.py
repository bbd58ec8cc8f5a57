"""Errors as clients of PostgreSQL expect them: a SQLSTATE code and a message."""

from enum import StrEnum

from iotdb_cluster.client.connections.statuses import is_killed
from iotdb_cluster.errors import Busy, ClusterError, RequestError, StatusCode


class SqlState(StrEnum):
    """The SQLSTATE error codes that the port sends, with the names that PostgreSQL gives them."""

    WARNING = "01000"
    CONNECTION_FAILURE = "08006"
    PROTOCOL_VIOLATION = "08P01"
    FEATURE_NOT_SUPPORTED = "0A000"
    CARDINALITY_VIOLATION = "21000"
    DATA_EXCEPTION = "22000"
    NUMERIC_VALUE_OUT_OF_RANGE = "22003"
    DATETIME_FIELD_OVERFLOW = "22008"
    DIVISION_BY_ZERO = "22012"
    CHARACTER_NOT_IN_REPERTOIRE = "22021"
    INVALID_PARAMETER_VALUE = "22023"
    INVALID_TEXT_REPRESENTATION = "22P02"
    INVALID_BINARY_REPRESENTATION = "22P03"
    READ_ONLY_SQL_TRANSACTION = "25006"
    NO_ACTIVE_SQL_TRANSACTION = "25P01"
    IN_FAILED_SQL_TRANSACTION = "25P02"
    INVALID_SQL_STATEMENT_NAME = "26000"
    INVALID_AUTHORIZATION_SPECIFICATION = "28000"
    INVALID_PASSWORD = "28P01"
    INVALID_CURSOR_NAME = "34000"
    INVALID_SAVEPOINT_SPECIFICATION = "3B001"
    INVALID_CATALOG_NAME = "3D000"
    SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION = "42000"
    INSUFFICIENT_PRIVILEGE = "42501"
    SYNTAX_ERROR = "42601"
    AMBIGUOUS_COLUMN = "42702"
    AMBIGUOUS_ALIAS = "42P09"
    UNDEFINED_COLUMN = "42703"
    UNDEFINED_OBJECT = "42704"
    GROUPING_ERROR = "42803"
    UNDEFINED_FUNCTION = "42883"
    UNDEFINED_TABLE = "42P01"
    UNDEFINED_PARAMETER = "42P02"
    DUPLICATE_CURSOR = "42P03"
    DUPLICATE_PREPARED_STATEMENT = "42P05"
    INSUFFICIENT_RESOURCES = "53000"
    DISK_FULL = "53100"
    OUT_OF_MEMORY = "53200"
    TOO_MANY_CONNECTIONS = "53300"
    PROGRAM_LIMIT_EXCEEDED = "54000"
    STATEMENT_TOO_COMPLEX = "54001"
    CANT_CHANGE_RUNTIME_PARAM = "55P02"
    QUERY_CANCELED = "57014"
    ADMIN_SHUTDOWN = "57P01"
    CANNOT_CONNECT_NOW = "57P03"
    IDLE_SESSION_TIMEOUT = "57P05"
    SYSTEM_ERROR = "58000"
    INTERNAL_ERROR = "XX000"


class PgError(ClusterError):
    """An error for the client, with its SQLSTATE code. It usually ends only one statement, but some also end the
    connection, such as a refused login or an idle timeout."""

    def __init__(self, state: SqlState, message: str) -> None:
        super().__init__(message)
        self.state = state
        self.message = message


class StatementTimedOut(PgError):
    def __init__(self, limit: str) -> None:
        super().__init__(SqlState.QUERY_CANCELED, f"canceling statement due to {limit}")


_STATES = {
    StatusCode.WRONG_LOGIN_PASSWORD_ERROR: SqlState.INVALID_PASSWORD,
    StatusCode.NOT_LOGIN_ERROR: SqlState.INVALID_PASSWORD,
    StatusCode.NO_PERMISSION_ERROR: SqlState.INSUFFICIENT_PRIVILEGE,
    StatusCode.PARTITION_NOT_READY: SqlState.CANNOT_CONNECT_NOW,
    StatusCode.NO_LEADER: SqlState.CANNOT_CONNECT_NOW,
    StatusCode.NODE_READ_ONLY: SqlState.CANNOT_CONNECT_NOW,
    StatusCode.UNSUPPORTED_OPERATION: SqlState.FEATURE_NOT_SUPPORTED,
}


def pg_error_of(error: ClusterError) -> PgError:
    """Convert an error from the cluster client or from a node to a `PgError` with a suitable SQLSTATE."""
    if isinstance(error, PgError):
        return error
    if isinstance(error, Busy):
        return PgError(SqlState.INSUFFICIENT_RESOURCES, error.message)
    if isinstance(error, RequestError):
        if is_killed(error):
            return PgError(SqlState.QUERY_CANCELED, error.message)
        return PgError(_STATES.get(error.code, SqlState.SYSTEM_ERROR), error.message)
    return PgError(SqlState.SYSTEM_ERROR, str(error))


def write_refused(what: str) -> PgError:
    """Return the error for a statement that would change something. `what` names the statement, such as `INSERT`."""
    return PgError(
        SqlState.READ_ONLY_SQL_TRANSACTION,
        f"cannot execute {what}: the PostgreSQL port only reads. Write with IoTDB's SQL (iotdb-cluster sql), "
        "with line protocol or REST over HTTP, with iotdb-cluster import, or with a client of IoTDB",
    )
