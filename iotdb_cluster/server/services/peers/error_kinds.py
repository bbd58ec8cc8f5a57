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
    """Rebuild an error from another node as an instance of the class of its `kind`, or return None if it has none."""
    if Overloaded.matches(code, message):
        return Overloaded(message)
    error_class = _CLASSES.get(kind)
    return None if error_class is None else error_class(message)
