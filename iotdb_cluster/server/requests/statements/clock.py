"""Executes ACCEPT CLOCK, and tells other statements what a jump of the clock means for them.

Expiry ignores a forward jump of the clock for a while, so that a wrong clock cannot delete data. ACCEPT CLOCK confirms
that the clock is right.
"""

from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.cluster.controllers.clocks.guarded_time import base_at
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.errors import ChangeRunning, MetadataRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.sql.statements import AcceptClock, DeleteData
from iotdb_cluster.types.dates.datetimes import utc_text
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

CONFIRMATION_MS = 15 * 60_000
"""The most by which the time named in ACCEPT CLOCK AT may differ from the cluster's clock.

So a statement that was left in a script cannot confirm a later jump of the clock.
"""
RULES_NAMED_MAX = 20
NOTABLE_DELAY = 0.01
"""SET TTL warns if expiry is behind the clock by more than this share of the TTL."""


async def accept_clock(update: UpdateContext, statement: AcceptClock) -> None:
    """Execute ACCEPT CLOCK: trust the cluster's clock as it is, and expire points by it.

    Unless the statement names the present time, it is refused with a message that says what would be deleted. If it
    names no time and expiry follows the clock already, it only warns.
    """
    try:
        await _accept_once(update, statement)
    except ChangeRunning:
        # The leader has recorded the time meanwhile, as it does right after a jump. Nothing has changed yet.
        await _accept_once(update, statement)


async def _accept_once(update: UpdateContext, statement: AcceptClock) -> None:
    node = update.node
    time_ns = await agreed_time_ns(node.context, node.cluster)
    await node.cluster.catch_up(update.deadline)
    state = node.cluster.ready_state()
    base = base_at(node.context, node.cluster, time_ns)
    if statement.time is None and not base.ahead_ms:
        update.warn("expiry follows the clock already, so there is nothing to accept")
        return
    if statement.time is None or abs(statement.time // state.precision.per_ms - base.clock_ms) > CONFIRMATION_MS:
        raise MetadataRefused(
            f"nothing has changed yet. The cluster's clock shows {utc_text(base.clock_ms)}, and expiry trusts "
            f"{utc_text(base.trusted_ms)}. Accepting the clock deletes {_points_at_stake(update, base)}. "
            f"If the clock is right, run ACCEPT CLOCK AT {utc_text(base.clock_ms)}"
        )
    payload = TimeBase.trusting(base.clock_ms).payload_after(state.time_base)
    await node.group_client.one(META_GROUP, plan_of(payload), update.deadline)
    await TtlChanges(node.context, node.cluster, node.group_client).expire_all(update.deadline)


def _points_at_stake(update: UpdateContext, base: TimeBase) -> str:
    rules = [(path, ttl_ms) for path, ttl_ms in update.node.cluster.state.ttls.entries if ttl_ms != FOR_EVER]
    if not rules or base.ahead_ms <= 0:
        return "no points"
    parts = [
        f"of {update.session.rules.path_text(path)} before {utc_text(base.clock_ms - ttl_ms)}"
        for path, ttl_ms in rules[:RULES_NAMED_MAX]
    ]
    if len(rules) > RULES_NAMED_MAX:
        parts.append(f"and those of {counted(len(rules) - RULES_NAMED_MAX, 'more TTL')} (SHOW ALL TTL)")
    return f"the points {', '.join(parts)}"


def warning_of_ignored_jump(node: NodeParts, ttl_ms: int) -> str:
    """Return SET TTL's warning that expiry ignores a jump of the clock, and so deletes less than the user may expect.

    The result is empty if the delay hardly matters.
    """
    base = node.cluster.state.time_base
    if base is None or base.ahead_ms <= NOTABLE_DELAY * ttl_ms:
        return ""
    return (
        f"the TTL counts back from {utc_text(base.trusted_ms)} for now, although the clock shows "
        f"{utc_text(base.clock_ms)}: the cluster was off, or its clock has jumped. Expiry catches up after a day of "
        "running time, or at once with ACCEPT CLOCK"
    )


def check_now_for_delete(node: NodeParts, statement: DeleteData) -> None:
    """Refuse a DELETE that uses `now()` if the clock may be far off, by raising `MetadataRefused`.

    A nightly DELETE of old points would otherwise delete everything. A DELETE passes if the error of the clock cannot
    widen its time range.
    """
    base = base_at(node.context, node.cluster, node.context.clock.wall_ns())
    # A clock that is ahead widens a range only at its end, and one that is behind only at its start.
    may_delete_more = statement.last != GREATEST_TIME if base.ahead_ms > 0 else statement.first != LEAST_TIME
    may_delete_more |= statement.has_inner_bounds
    # A jump of days is usual for a station. But a range that ends within it would leave no point from before it.
    trusted = base.trusted_ms * node.cluster.state.precision.per_ms
    leaves_nothing = base.has_new_jump_of_days and statement.first <= trusted <= statement.last
    if may_delete_more and (base.is_in_doubt or leaves_nothing):
        raise MetadataRefused(
            f"nothing was deleted, because now() may be wrong: this node's clock shows {utc_text(base.clock_ms)}, but "
            f"the cluster trusts {utc_text(base.trusted_ms)}. Write a date instead of now(), or correct the clock. "
            "If it is right, run ACCEPT CLOCK"
        )
