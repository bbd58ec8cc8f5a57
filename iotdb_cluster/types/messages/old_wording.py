"""The words by which released nodes and clients recognise an error. Never change them.

A node of 0.12.0 that has just started names no `ErrorKind` in its errors, until it has applied the meta log. The calls
of IoTDB 0.10 never name one. So these messages keep their words, which identify an error that comes without a kind.
"""

from iotdb_cluster.errors import BelowSeries, ErrorKind, StatusCode

SLOT = "slot"
MOVE = "move"
"""With code 702, a message that begins with `SLOT` or `MOVE` says that a slot cannot be read.

A busy node sends that code, too.
"""

NOT_HELD = "is not held by the data group"
"""With code 400, this follows the path of a series that another group holds."""

NOT_A_MEMBER = "this node is not a member of"
"""With code 400, this begins the message of a node that has no replica of a group."""

MUST_BE_DIVIDED = "this block must be divided"
"""With code 312, this begins the refusal of a block for several databases."""

QUERY_TIMEOUT = "query_timeout_ms"
"""With code 701, this is part of the message of a query that reached its time limit."""

QUERY_KILLED = "KILL QUERY stopped this query"
"""With code 400, this is the message of a query that somebody has stopped."""

BELOW_SERIES = "lies below the series"
"""With code 300, this stands between a new device and the series above it, which ends the message."""

NEEDS_QUOTES = "is not a valid TEXT value"
"""With code 400, this follows a string without quotes whose series is TEXT."""


def below_series(device: str, series: str) -> BelowSeries:
    error = BelowSeries(f"device {device}: {BELOW_SERIES} {series}")
    error.series_above = series
    return error


def series_above_by_wording(message: str) -> str | None:
    """Return the series that the message of `below_series` names. Nodes of format 12 send only that message."""
    # Delete when the minimum format is 13.
    return message.partition(f": {BELOW_SERIES} ")[2] or None


def kind_by_wording(code: int, message: str) -> ErrorKind | None:
    """Infer the `ErrorKind` of an error that came without one, from its status code and the words of its message.

    Return None if the code and the words match no kind.
    """
    # Delete when the minimum format is 13, with the words that only this function reads.
    match code:
        case StatusCode.NO_LEADER if message.startswith((f"{SLOT} ", f"{MOVE} ")):
            return ErrorKind.SLOT_MOVED
        case StatusCode.EXECUTE_STATEMENT_ERROR if message.startswith(NOT_A_MEMBER):
            return ErrorKind.NO_REPLICA
        case StatusCode.EXECUTE_STATEMENT_ERROR if NOT_HELD in message:
            return ErrorKind.SLOT_MOVED
        case StatusCode.STORAGE_GROUP_ERROR if message.startswith(MUST_BE_DIVIDED):
            return ErrorKind.BLOCK_MUST_BE_SPLIT
        case StatusCode.TIME_OUT if QUERY_TIMEOUT in message:
            return ErrorKind.QUERY_TIMED_OUT
        case StatusCode.PATH_ALREADY_EXIST_ERROR if message.startswith("device ") and BELOW_SERIES in message:
            return ErrorKind.BELOW_SERIES
        case StatusCode.EXECUTE_STATEMENT_ERROR if NEEDS_QUOTES in message:
            return ErrorKind.NEEDS_QUOTES
    return None
