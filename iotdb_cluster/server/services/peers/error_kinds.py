"""Preserves the exception class of an error that is sent from one node to another, if callers depend on the class.

The class travels as a number, its `ErrorKind` (docs/internals/wire/cluster.md, "Typed errors").

To add such an error, give its class a new `ErrorKind`, and enter the class here.
"""

from collections.abc import Mapping

from iotdb_cluster.errors import (
    BelowSeries,
    BlockMustBeSplit,
    ErrorKind,
    NeedsQuotes,
    NoReplica,
    Overloaded,
    RequestError,
    SlotMoving,
    TooManySeries,
    TypeChanged,
)
from iotdb_cluster.server.query.context import QueryTooLong
from iotdb_cluster.types.formats import Feature, supports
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


def kind_to_send(error: RequestError | None, cluster_format: int) -> ErrorKind | None:
    """Return the `ErrorKind`, which tells another node the exception class of an error.

    It is None for a success, for an ordinary error, and if the cluster's format does not support the kind yet.
    """
    feature = (
        Feature.TYPED_REFUSALS
        if isinstance(error, BelowSeries | NeedsQuotes | TypeChanged)
        else Feature.TYPED_ROUTING_ERRORS
    )
    if error is None or not supports(cluster_format, feature):
        return None
    return error.kind


def typed_error(code: int, message: str, kind: int | None) -> RequestError | None:
    """Rebuild an error from another node as an instance of its own exception class, or return None if that is unknown.

    The class is recognized by its number `kind`, or else by the code and the wording of the message.
    """
    if Overloaded.matches(code, message):
        return Overloaded(message)
    error_class = _CLASSES.get(kind) or _CLASSES.get(kind_by_wording(code, message))
    return None if error_class is None else error_class(message)
