"""Series and windows for tests of aggregates."""

from iotdb_cluster.server.query.aggregate.local_series import WantedSeries
from iotdb_cluster.types.filters import And, Compare, CompareOp, FilterKind, Scalar, ValueClass
from tests.server.query.guards import Unguarded

GUARD = Unguarded()


def within(first: int, last: int) -> And:
    low, high = (Scalar(ValueClass.LONG, time) for time in (first, last))
    return And(Compare(CompareOp.GTEQ, FilterKind.TIME, low), Compare(CompareOp.LTEQ, FilterKind.TIME, high))


def path_of(one: WantedSeries) -> str:
    return f"{one.device}.{one.measurement}"
