"""The errors of standard SQL, and how those of the cluster become such errors."""

from iotdb_cluster.client.connections.statuses import is_killed
from iotdb_cluster.errors import Busy, ClusterError, RequestError, StatusCode
from iotdb_cluster.protocol.postgres.errors import PgError, SqlState
from iotdb_cluster.types.relations import NoSuchRelation, RelationExists, WrongRelationKind

__all__ = ["PgError", "SqlState", "StatementTimedOut", "pg_error_of", "write_refused"]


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
_STATES_OF_CLASSES: dict[type, SqlState] = {
    RelationExists: SqlState.DUPLICATE_TABLE,
    NoSuchRelation: SqlState.UNDEFINED_TABLE,
    WrongRelationKind: SqlState.WRONG_OBJECT_TYPE,
}


def pg_error_of(error: ClusterError) -> PgError:
    """Convert an error from the cluster client or from a node to a `PgError` with a suitable SQLSTATE."""
    if isinstance(error, PgError):
        return error
    if (state := _STATES_OF_CLASSES.get(type(error))) is not None and isinstance(error, RequestError):
        return PgError(state, error.message)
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
        f"cannot execute {what}: standard SQL only reads, except for CREATE VIEW, DROP VIEW and DROP TABLE. Write "
        "points with IoTDB's SQL (iotdb-cluster sql), with line protocol or REST over HTTP, with iotdb-cluster import, "
        "or with a client of IoTDB. Store or replace a table with iotdb-cluster import --table",
    )
