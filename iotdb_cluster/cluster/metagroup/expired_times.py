"""Computes up to which timestamps points have expired under the TTLs of a meta state. Nodes and commands share it."""

from collections.abc import Mapping

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import LEAST_TIME, Precision
from iotdb_cluster.types.ttl_rules import expired_for


def expired_until(wall_ns: int, ttl_ms: int, precision: Precision) -> int:
    """Return the last timestamp that has expired under a TTL, or `LEAST_TIME` if points never expire."""
    if ttl_ms == FOR_EVER:
        return LEAST_TIME
    return max(LEAST_TIME, precision.from_ns(wall_ns) - ttl_ms * precision.per_ms - 1)


def expiry_of(state: MetaState, wall_ns: int) -> dict[str, int]:
    """Return the last expired timestamp at the wall-clock time `wall_ns`, for each device or pattern that has a TTL."""
    return {rule: expired_until(wall_ns, ttl_ms, state.precision) for rule, ttl_ms in state.ttl_rules.items()}


def expiry_in(database: str, expiry: Mapping[str, int]) -> dict[str, int]:
    """Return the last expired timestamps for one database, keyed by the devices and patterns within it."""
    rules = {database, database + BELOW, *(rule for rule in expiry if is_prefix(database, rule))}
    return {rule: expired_for(rule, expiry) for rule in sorted(rules)}


def has_ttl(state: MetaState, database: str) -> bool:
    """Return True if some devices of the database have a finite TTL."""
    return bool(state.ttls) and max(expiry_in(database, expiry_of(state, 0)).values()) != LEAST_TIME
