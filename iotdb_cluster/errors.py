"""The errors that the layers of this project share. Some modules define additional errors of their own.

A `RequestError` concerns one request: the node answers it and continues. A `Fault` stops the node, unless the code that
meets it has a remedy, as for a damaged data file.
"""

import errno
from collections.abc import Sequence
from enum import IntEnum
from typing import Self

WARNING = "warning: "
"""The prefix of the message of a successful status, if the user should see that message."""

OVERLOADED = "the node is overloaded: "
"""The prefix of the message of `Overloaded`. Clients recognize the error by this prefix, so it never changes."""


class StatusCode(IntEnum):
    """The status codes of IoTDB 0.10's Thrift interface, as sent in `TSStatusType.code`."""

    SUCCESS_STATUS = 200
    STILL_EXECUTING_STATUS = 201
    INVALID_HANDLE_STATUS = 202
    PATH_ALREADY_EXIST_ERROR = 300
    PATH_NOT_EXIST_ERROR = 301
    UNSUPPORTED_FETCH_METADATA_OPERATION_ERROR = 302
    METADATA_ERROR = 303
    OUT_OF_TTL_ERROR = 305
    STORAGE_GROUP_ERROR = 312
    STORAGE_ENGINE_ERROR = 313
    PATH_ILLEGAL = 314
    EXECUTE_STATEMENT_ERROR = 400
    SQL_PARSE_ERROR = 401
    GENERATE_TIME_ZONE_ERROR = 402
    SET_TIME_ZONE_ERROR = 403
    NOT_STORAGE_GROUP_ERROR = 404
    QUERY_NOT_ALLOWED = 405
    INTERNAL_SERVER_ERROR = 500
    CLOSE_OPERATION_ERROR = 501
    READ_ONLY_SYSTEM_ERROR = 502
    DISK_SPACE_INSUFFICIENT_ERROR = 503
    WRONG_LOGIN_PASSWORD_ERROR = 600
    NOT_LOGIN_ERROR = 601
    NO_PERMISSION_ERROR = 602
    PARTITION_NOT_READY = 700
    TIME_OUT = 701
    NO_LEADER = 702
    UNSUPPORTED_OPERATION = 703
    NODE_READ_ONLY = 704


class ErrorKind(IntEnum):
    """A subtype of a status code, with which a remote caller tells errors apart without parsing their messages.

    The numbers are sent, so they never change. They lie above the types that Thrift defines for its own exceptions.
    """

    NO_REPLICA = 101
    SLOT_MOVED = 102
    QUERY_TIMED_OUT = 103
    BLOCK_MUST_BE_SPLIT = 104
    BELOW_SERIES = 105
    NEEDS_QUOTES = 106
    TYPE_CHANGED = 107
    TOO_MANY_SERIES = 108
    QUERY_KILLED = 109


class DataWarning(UserWarning):
    """The category of the client's Python warnings: a call would lose or misplace rows, or a result lacks some.

    A write issues the warning before it sends anything. So if a program turns the category into an error, nothing is
    written.
    """


class ClusterError(Exception):
    """Base class of the errors in this module, except the warning `DataWarning`."""


class RequestError(ClusterError):
    """An error that fails one request, whose caller gets a code and a message. The node continues."""

    code: StatusCode = StatusCode.EXECUTE_STATEMENT_ERROR
    kind: ErrorKind | None = None
    series_above: str | None = None
    """With the kind `BELOW_SERIES`, the path of the series below which the new device would lie."""

    def __init__(self, message: str, *, code: StatusCode | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.reason = message
        """The first message, without what callers add to `message` on its way, such as the number of attempts."""
        if code is not None:
            self.code = code

    def detached(self) -> Self:
        """Drop the tracebacks of this error and of its causes, and return it. Call this before keeping it as a value.

        A traceback holds the local variables of all callers. If one of them holds the error, that cycle keeps the whole
        request in memory until the next full garbage collection.
        """
        error: BaseException | None = self
        while error is not None:
            error.__traceback__ = None
            error = error.__context__
        return self

    def __str__(self) -> str:
        """Return the text that Thrift clients see: `702 NO_LEADER: what happened`."""
        return f"{int(self.code)} {self.code.name}: {self.message}"


class MalformedInput(RequestError):
    """Bytes from a socket, a peer or a file do not have the expected layout, or hold an invalid value."""


class UnknownVersion(MalformedInput):
    """The bytes are undamaged, but a later release wrote them in a layout that this release does not know."""


class PathIllegal(RequestError):
    code = StatusCode.PATH_ILLEGAL


class PathNotFound(RequestError):
    code = StatusCode.PATH_NOT_EXIST_ERROR


class PathExists(RequestError):
    code = StatusCode.PATH_ALREADY_EXIST_ERROR


class SeriesExists(PathExists):
    """The series to be created exists already."""


class BelowSeries(PathExists):
    """A new device would lie below the series `series_above`."""

    kind = ErrorKind.BELOW_SERIES

    @classmethod
    def of(cls, device: str, series: str) -> BelowSeries:
        error = cls(f"device {device}: lies below the series {series}")
        error.series_above = series
        return error


class AliasExists(PathExists):
    """Another series of the device has this name or alias."""


class StorageGroupsBelow(PathExists):
    """The database to be created would lie above existing databases."""


class StorageGroupExists(PathExists):
    """The database to be created exists already, or one above it does."""


class MetadataRefused(RequestError):
    """A request about metadata that is invalid, or that contradicts the present state.

    The metadata may be the schema, a TTL, a job, a pipe or the list of nodes, for example.
    """

    code = StatusCode.METADATA_ERROR


class RollupExists(MetadataRefused):
    """A continuous query has this name already."""


class NoSuchRollup(MetadataRefused):
    """No continuous query has this name."""


class StorageGroupUnknown(RequestError):
    code = StatusCode.STORAGE_GROUP_ERROR


class BlockMustBeSplit(StorageGroupUnknown):
    """A block (a batch of rows) for several databases, or a list of blocks, cannot be written in one step.

    It also refuses a sparse block in a format that has none. The call had no effect; send a block for each database.
    """

    kind = ErrorKind.BLOCK_MUST_BE_SPLIT


class ValueRefused(RequestError):
    """A value that is not accepted, such as one that cannot be converted to the type of its series.

    Other examples are a timestamp in the wrong unit, and an invalid argument of a scan.
    """


class NeedsQuotes(ValueRefused):
    """A string without quotes for an existing TEXT series, in IoTDB 0.10's interface."""

    kind = ErrorKind.NEEDS_QUOTES


class WrongType(ValueRefused):
    """A value that does not convert to the type of its series. Unlike `ValueRefused`, it has the code 303."""

    code = StatusCode.METADATA_ERROR


class TypeChanged(RequestError):
    """A series was widened or deleted after a reader had looked it up. The reader must begin again."""

    kind = ErrorKind.TYPE_CHANGED


class OutOfTtl(RequestError):
    """Points older than the time to live of their database."""

    code = StatusCode.OUT_OF_TTL_ERROR


class SqlError(RequestError):
    """A statement refused before it runs. `line` and `column` count from 1; `token` is empty at the end of the text."""

    code = StatusCode.SQL_PARSE_ERROR

    def __init__(
        self,
        problem: str,
        *,
        line: int,
        column: int,
        token: str = "",
        expected: tuple[str, ...] = (),
        code: StatusCode | None = None,
    ) -> None:
        super().__init__(f"line {line}, column {column}: {problem}", code=code)
        self.line = line
        self.column = column
        self.token = token
        self.expected = expected


class SqlTreeRefused(SqlError):
    """A statement of the 2020 dialect that parses but has a bad literal, DELETE condition or encoding.

    `executeStatement` and `executeBatchStatement` answer it with 303, the calls for queries and updates with 401.
    """

    code = StatusCode.METADATA_ERROR


class NotAuthenticated(RequestError):
    """The caller, or the node that was called, has not proved who it is, or is not the expected node."""

    code = StatusCode.NO_PERMISSION_ERROR


class DefaultPasswordRefused(RequestError):
    """The main account still has the default password, and the client is not on the node's own machine."""

    code = StatusCode.WRONG_LOGIN_PASSWORD_ERROR


class NotReady(RequestError):
    """The node cannot serve the request yet.

    For example, it does not know the partition table, or a member has not applied an upgrade.
    """

    code = StatusCode.PARTITION_NOT_READY


class NoLeader(RequestError):
    """The call could not be served now, and had no effect.

    Typically, no leader of the group could be reached. Other causes include a node that stops or waits for its disk.
    """

    code = StatusCode.NO_LEADER


class Unreachable(NoLeader):
    """A node has not begun the call, so it had no effect.

    For example, the node could not be connected to, did not take the whole request, or is stopping.
    """


class LookUpFailed(Unreachable):
    """A host name has no known address."""


class TlsFailed(Unreachable):
    """A certificate was refused or cannot be loaded, or only one side speaks TLS. The call had no effect."""


class ReadOnly(NoLeader):
    """This node stops or is leaving the cluster, and could not forward the call. The call had no effect."""

    code = StatusCode.NODE_READ_ONLY


NO_EFFECT_CODES = frozenset({NotReady.code, NoLeader.code, ReadOnly.code, StatusCode.NOT_LOGIN_ERROR})
"""The status codes which promise that a request had no effect, so that clients retry it automatically."""


class SlotMoving(NoLeader):
    """The slot (the unit of data that a data group owns) is not served where the request was sent.

    For example, the slot is moving to another group, has moved, or has no replicas yet.

    The call had no effect. `GroupClient.retry_while_moving` routes it again. Subclasses name the other reasons for
    which a route is out of date. Another node learns only the `ErrorKind`, so it gets each subclass as this class.
    """

    kind = ErrorKind.SLOT_MOVED


class ChangeRunning(RequestError):
    """The call had no effect, because another change is running or came first.

    For example, a change of nodes is under way, or the database was dropped meanwhile.

    Subclasses name other reasons to ask again later. Another node learns only the code, so it gets each subclass as
    this class.
    """

    code = StatusCode.STILL_EXECUTING_STATUS


class OutcomeUnknown(RequestError):
    """The call may have taken effect, wholly or in part, or may still do so, at most once.

    Typically, it was not answered in time. Other causes include a broken connection, and a failure after a first part.
    """

    code = StatusCode.TIME_OUT


class DiskNearlyFull(RequestError):
    """A disk lacks the room for a write, or for other work such as a flush, a copy or a move.

    If less than `disk_reserve_mb` is free, writes are refused; reads and deletes continue.
    """

    code = StatusCode.DISK_SPACE_INSUFFICIENT_ERROR


class MemoryNotFlushed(DiskNearlyFull):
    """Memory is full, and its flush fails. As with a full disk, collectors keep their points and repeat the write."""


class TooManySeries(RequestError):
    """New series would exceed `series_memory_limit_mb`.

    The status code is not one that writers retry, because they would then stop writing the existing series. It is not
    the code of a wrong type either, because a continuous query would then skip a series permanently.
    """

    kind = ErrorKind.TOO_MANY_SERIES


class Busy(RequestError):
    """The call cannot be served now, for example because a limit is reached or other work is in its way.

    It had no effect and may be repeated.
    """

    code = StatusCode.NO_LEADER


class Overloaded(Busy, NoLeader):
    """The request was refused under load, typically after it had waited too long behind other work.

    Programs that catch `NoLeader` to try again catch this, too.

    The statuses of IoTDB's interface have no field for a kind, so the message begins with `OVERLOADED`.
    """

    @classmethod
    def because(cls, cause: str) -> Overloaded:
        return cls(f"{OVERLOADED}{cause}. The request had no effect: try again, or send less at a time")

    @classmethod
    def matches(cls, code: int, message: str) -> bool:
        """Tell whether a status code and a message from a node stand for this error."""
        return code == cls.code and message.startswith(OVERLOADED)


class FileDamaged(RequestError):
    """A read or a copy needs data that is damaged or incomplete, on this node or at the source of the copy."""

    code = StatusCode.STORAGE_ENGINE_ERROR


class JobFailed(RequestError):
    """A background job would have lost or changed points, or met damage. It has kept its inputs, and had no effect."""

    code = StatusCode.STORAGE_ENGINE_ERROR


class UnknownGroup(RequestError):
    """This node cannot serve the request for a data group, typically because it is not a member of that group.

    A request names a data group by its header, which is the group's first node.
    """


class NoReplica(UnknownGroup):
    """This node has no usable replica of the group yet, or not any more. Another member may have one."""

    kind = ErrorKind.NO_REPLICA


class WrongGroup(UnknownGroup):
    """Another data group holds the series.

    Callers of IoTDB 0.10's methods get code 400, and other nodes get `SlotMoving`.
    """

    kind = ErrorKind.SLOT_MOVED


class Unsupported(RequestError):
    """The server does not know this method or field value, or does not support the request in this case."""

    code = StatusCode.UNSUPPORTED_OPERATION


class RemoteError(RequestError):
    """The remote side answered with a TApplicationException of this `type`.

    If its message begins with a code (`702 NO_LEADER: ...`), this error has that code.
    """

    def __init__(self, message: str, *, type: int) -> None:
        number, _, rest = message.partition(" ")
        name, colon, cause = rest.partition(": ")
        if colon and number.isascii() and number.isdigit() and StatusCode.__members__.get(name) == int(number):
            super().__init__(cause, code=StatusCode[name])
        else:
            super().__init__(message)
        self.type = type


class StatusError(RequestError):
    """A call was answered with a status other than success. `number` is its code, known or not."""

    def __init__(self, message: str, number: int) -> None:
        known = number in StatusCode.__members__.values()
        super().__init__(
            message if known else f"status {number}: {message}",
            code=StatusCode(number) if known else StatusCode.EXECUTE_STATEMENT_ERROR,
        )
        self.number = number


class RowsRefused(RequestError):
    """Some rows or statements of a batch failed, or their outcome is unknown. `errors` maps positions to errors."""

    def __init__(self, errors: dict[int, RequestError], row_count: int) -> None:
        first = min(errors)
        super().__init__(f"{len(errors)} of {row_count} rows, the first is row {first}: {errors[first].message}")
        self.code = errors[first].code
        self.errors = errors


class SessionInUse(RequestError):
    """Another thread is in a call of the same `Session`. This call had no effect."""


class RowsNotWritten(RequestError):
    """Some rows of a block were not written; the others were.

    `refusals` holds pairs of an error and the positions of its rows. If a row has several errors, the first one counts.
    """

    def __init__(self, refusals: Sequence[tuple[RequestError, Sequence[int]]]) -> None:
        first, rows = refusals[0]
        count = "1 row was" if len(rows) == 1 else f"{len(rows)} rows were"
        super().__init__(f"{count} not written: {first.message}", code=first.code)
        self.refusals = refusals


class Fault(ClusterError):
    """An error of this node itself.

    Unless a caller handles it, as for a damaged data file, the node stops or refuses to start, and its message says
    what to do.
    """


class AddressMissing(Fault):
    """This machine lacks the address to listen on. After a power cut, the network may come up later than the node."""


class StorageFailure(Fault):
    """The disk refused an operation. Never retried: a failed sync may have dropped the data from the page cache."""

    def __init__(self, operation: str, path: str, cause: object = "") -> None:
        super().__init__(f"{operation} failed on {path}: {cause}")
        self.operation = operation
        self.path = path

    @property
    def is_bad_sector(self) -> bool:
        """True if the cause is an I/O error (EIO), so that only this part of the file is lost."""
        return isinstance(self.__cause__, OSError) and self.__cause__.errno == errno.EIO


CHECK = "run 'iotdb-cluster check DIR'"


class Corruption(Fault):
    """A damaged file."""

    def __init__(self, path: str, offset: int, what: str, way_out: str | None = None) -> None:
        super().__init__(f"{path}, offset {offset}: {what}; {way_out or CHECK}")
        self.path = path
        self.offset = offset
        self.what = what
        """The description of the damage, without the file, the offset and the advice."""


class UnreadableEntry(Fault):
    """A committed log entry that cannot be decoded. Skipping it could lose an acknowledged write."""

    def __init__(self, index: int, kind: int, cause: MalformedInput) -> None:
        super().__init__(
            f"the committed log entry {index} of kind {kind} cannot be decoded ({cause.message}). It is never skipped: "
            "install the newest release that the cluster has run, and keep the node's directory"
        )


class LogDiverged(Fault):
    """A group's log contradicts committed entries, or lacks some: the replica is damaged or an old copy."""


class UnfitReplica(LogDiverged):
    """This replica must stop, because the disk of some member of its group has lost log entries.

    `group` is None if the Raft core raises the error, because the core does not know its group.
    """

    def __init__(self, message: str, *, group: int | None = None) -> None:
        super().__init__(message)
        self.group = group


class EntriesForgotten(UnfitReplica):
    """This replica lacks entries that it has acknowledged or sent."""


class LeaderResumed(EntriesForgotten):
    """This leader has resumed from a snapshot of its memory. It may have acknowledged writes that only it stores."""

    def __init__(self, term: int, peer: int) -> None:
        super().__init__(f"this node has forgotten entries of term {term} that it sent to node {peer}")


class EntriesContradicted(UnfitReplica):
    """The group has gone on without entries that it had committed, and this replica still has them."""

    def __init__(self, committed: int, *, group: int | None = None) -> None:
        message = f"this node has committed the entries up to {committed}, but the other members now have other entries"
        super().__init__(message, group=group)


class StartRefused(ClusterError):
    """The user must fix something before a node or other program can start, such as a bad setting or a port in use."""


class DirectoryUnfit(Fault, StartRefused):
    """A running node stops because a member of one of its groups has lost log entries (`UnfitReplica`).

    Another start would not help.
    """


class ReleaseTooOld(StartRefused):
    """The node's directory or its cluster has a format of a later release."""


class CommandRefused(ClusterError):
    """The user must fix something before the command can run: a bad argument, a node that does not answer."""


class NodeEnded(CommandRefused):
    """The process of a node has ended too early; `status` is its exit status if that is known and positive, else 1."""

    def __init__(self, last_message: str, status: int) -> None:
        super().__init__(f"the node has exited: {last_message}")
        self.status = status if status > 0 else 1
