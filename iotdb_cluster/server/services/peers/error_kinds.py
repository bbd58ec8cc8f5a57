"""Preserves the exception class of an error that is sent from one node to another, if callers depend on the class.

The class travels as a number, its `ErrorKind` (docs/internals/wire/cluster.md, "Typed errors").

To add such an error, give its class a new `ErrorKind`, and enter the class here.
"""

from collections.abc import Mapping

from iotdb_cluster.errors import (
    BelowSeries,
    BlockMustBeSplit,
    NeedsQuotes,
    NoReplica,
    Overloaded,
    RequestError,
    SlotMoving,
    TooManySeries,
    TypeChanged,
)
from iotdb_cluster.server.query.context import QueryTooLong
from iotdb_cluster.types.messages.old_wording import kind_by_wording

_CLASSES: Mapping[int | None, type[RequestError]] = {
    each.kind: each
    for each in (
        NoReplica,
        SlotMoving,
        QueryTooLong,
        BlockMustBeSplit,
        BelowSeries,
        NeedsQuotes,
        TypeChanged,
        TooManySeries,
    )
}


def typed_error(code: int, message: str, kind: int | None) -> RequestError | None:
    """Rebuild an error from another node as an instance of its own exception class, or return None if that is unknown.

    The class is recognized by its number `kind`, or else by the code and the wording of the message.
    """
    if Overloaded.matches(code, message):
        return Overloaded(message)
    # A node of 0.12.0 names no kind until it has applied its meta log, so the wording must decide then.
    # Delete when the minimum format is 13.
    error_class = _CLASSES.get(kind) or _CLASSES.get(kind_by_wording(code, message))
    return None if error_class is None else error_class(message)
