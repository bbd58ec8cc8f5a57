"""The exceptions of PEP 249. A translated error has the original as its cause, and its status `code`, if any."""

import builtins
from collections.abc import Iterator
from contextlib import contextmanager

from iotdb_cluster.errors import (
    ClusterError,
    CommandRefused,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    SessionInUse,
    StatusCode,
    Unreachable,
    ValueRefused,
)


class Warning(builtins.Warning):
    """The warning class that PEP 249 requires. It is never raised."""


class Error(Exception):
    """The base class of all errors of this module.

    `code` is the status code of a failed request, even if the client itself found the failure, such as an unreachable
    node. It is None for other errors, such as the use of a closed cursor.
    """

    def __init__(self, message: str, code: StatusCode | None = None) -> None:
        super().__init__(message)
        self.code = code


class InterfaceError(Error):
    """A wrong use of this module, such as a closed cursor."""


class DatabaseError(Error):
    """An error of the database."""


class DataError(DatabaseError):
    """A value that the client refuses, such as a parameter without an SQL literal, or a point beyond its TTL.

    If the node refuses a value because of the type of its series, another `DatabaseError` is raised.
    """


class OperationalError(DatabaseError):
    """A failure in the cluster's operation, such as an unreachable node, no leader, a full disk, or a timeout (701).

    It is also raised for each status code that has no other class, such as that of a wrong password.
    """


class IntegrityError(DatabaseError):
    """An attempt to create something that exists already."""


class InternalError(DatabaseError):
    """An internal failure of the server, or a malformed response."""


class ProgrammingError(DatabaseError):
    """A wrong statement, such as one that cannot be parsed, names unknown series, or is not permitted."""


class NotSupportedError(DatabaseError):
    """A feature that this database does not have, such as a rollback."""


_BY_CODE: dict[StatusCode, type[Error]] = {
    StatusCode.PATH_ALREADY_EXIST_ERROR: IntegrityError,
    StatusCode.PATH_NOT_EXIST_ERROR: ProgrammingError,
    StatusCode.METADATA_ERROR: ProgrammingError,
    StatusCode.OUT_OF_TTL_ERROR: DataError,
    StatusCode.STORAGE_GROUP_ERROR: ProgrammingError,
    StatusCode.PATH_ILLEGAL: ProgrammingError,
    StatusCode.SQL_PARSE_ERROR: ProgrammingError,
    StatusCode.NOT_STORAGE_GROUP_ERROR: ProgrammingError,
    StatusCode.QUERY_NOT_ALLOWED: ProgrammingError,
    StatusCode.INTERNAL_SERVER_ERROR: InternalError,
    StatusCode.NO_PERMISSION_ERROR: ProgrammingError,
    StatusCode.UNSUPPORTED_OPERATION: NotSupportedError,
    StatusCode.EXECUTE_STATEMENT_ERROR: DatabaseError,
}


@contextmanager
def translated() -> Iterator[None]:
    """Convert this project's errors within the `with` block to the exceptions of PEP 249."""
    try:
        yield
    except ClusterError as error:
        code = error.code if isinstance(error, RequestError) else None
        raise _kind_of(error)(str(error), code) from error
    except ValueError as error:
        raise InterfaceError(str(error)) from error


def _kind_of(error: ClusterError) -> type[Error]:
    match error:
        case ValueRefused():
            return DataError
        case MalformedInput():
            return InternalError
        case OutcomeUnknown() | Unreachable():
            return OperationalError
        case CommandRefused() | SessionInUse():
            return InterfaceError
        case RequestError():
            return _BY_CODE.get(error.code, OperationalError)
    return DatabaseError
