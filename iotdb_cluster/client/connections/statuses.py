"""Turns status codes and exceptions of a server into errors of this project."""

from typing import Any

from iotdb_cluster.errors import (
    NO_EFFECT_CODES,
    ChangeRunning,
    DiskNearlyFull,
    ErrorKind,
    MalformedInput,
    NoLeader,
    NotReady,
    OutcomeUnknown,
    Overloaded,
    ReadOnly,
    RemoteError,
    RequestError,
    StatusCode,
    StatusError,
    Unsupported,
    ValueRefused,
)
from iotdb_cluster.types.formats import FIRST_RELEASES, MINIMUM_FORMAT
from iotdb_cluster.types.messages.stopped_queries import QUERY_KILLED, QUERY_TIMEOUT
from iotdb_cluster.types.precision import names_wrong_unit

_KINDS: dict[int, type[RequestError]] = {
    kind.code: kind for kind in (DiskNearlyFull, NotReady, OutcomeUnknown, NoLeader, ReadOnly)
}


class NodeTooOld(Unsupported):
    """A node lacks something that all supported releases have."""


class TimeRefused(StatusError, ValueRefused):
    """A node has refused a timestamp for its unit. Programs catch it like the client's own refusals of a write."""


def node_too_old(evidence: str) -> NodeTooOld:
    """Return the error for a node of an unsupported release. `evidence` says how its age has shown."""
    return NodeTooOld(
        f"{evidence}. This client needs nodes of release {FIRST_RELEASES[MINIMUM_FORMAT]} or later: upgrade the cluster"
    )


def is_over_time_limit(error: RequestError) -> bool:
    """Tell whether a node has ended a query because of the query's time limit.

    The status code is the same for all timeouts, so the `ErrorKind` decides. The calls of IoTDB 0.10 send no
    `ErrorKind`, so then the wording of the message decides.
    """
    if error.kind is not None:
        return error.kind is ErrorKind.QUERY_TIMED_OUT
    return error.code == StatusCode.TIME_OUT and QUERY_TIMEOUT in error.message


def is_killed(error: RequestError) -> bool:
    """Tell whether KILL QUERY has ended a query. The request for a later page is a call of IoTDB 0.10, as above."""
    return error.kind is ErrorKind.QUERY_KILLED or error.reason == QUERY_KILLED


_TRANSIENT = NO_EFFECT_CODES | {
    OutcomeUnknown.code,
    DiskNearlyFull.code,
    ChangeRunning.code,
    StatusCode.INTERNAL_SERVER_ERROR,
}


def _class_of(number: int, message: str) -> type[RequestError] | None:
    if Overloaded.matches(number, message):
        return Overloaded
    return _KINDS.get(number)


def error_of(number: int, message: str) -> RequestError | None:
    """Return the error that a status code stands for, or None for success."""
    if number == StatusCode.SUCCESS_STATUS:
        return None
    if number == ValueRefused.code and names_wrong_unit(message):
        return TimeRefused(message, number)
    kind = _class_of(number, message)
    return StatusError(message, number) if kind is None else kind(message)


def error_of_status(status: Any) -> RequestError | None:
    return error_of(status.statusType.code, status.statusType.message)


def error_of_rows(refused: Any) -> RequestError:
    """Return the error of a `RefusedRows` struct."""
    error = error_of_status(refused.status) or MalformedInput("rows were refused without a reason")
    error.kind = _known_kind(refused.error_kind)
    if error.kind is ErrorKind.BELOW_SERIES:
        error.series_above = refused.series_above
    return error


def _known_kind(number: int | None) -> ErrorKind | None:
    return next((kind for kind in ErrorKind if kind == number), None)


def check(status: Any) -> None:
    if error := error_of_status(status):
        raise error


def check_query(found: Any) -> None:
    """Raise the error that the response to a query (a `QueryAnswer`) reports, if any."""
    if error := error_of_status(found.answer.status):
        error.kind = _known_kind(found.errorKind)
        raise error


def check_tablet(answer: Any) -> None:
    """Raise the error that the response to a tablet write reports, if any.

    The code of the first refused row is preferred, because that of the whole response is only 500.
    """
    status = answer.status.statusType
    refused = (code for code in answer.result or () if code != StatusCode.SUCCESS_STATUS)
    if error := error_of(next(refused, status.code), status.message):
        raise error


def typed(error: RemoteError) -> RequestError:
    """Convert a Thrift application exception to the error class of its code.

    If the code has no class, return it as it is.
    """
    kind = _class_of(error.code, error.message)
    return error if kind is None else kind(error.message)


def had_no_effect(error: RequestError) -> bool:
    """True if the call certainly had no effect, so it may be repeated."""
    return error.code in NO_EFFECT_CODES


def is_transient(error: RequestError) -> bool:
    """True if the same call may succeed later, so the caller should try again."""
    return error.code in _TRANSIENT
