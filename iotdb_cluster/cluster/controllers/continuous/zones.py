"""Lets a continuous query follow a new version of the rules of its time zone, but only for the times to come.

A result is stored at the start of its window. If new rules moved a window that has begun, its day would get a second
result, and an hour would count twice or never. So a query records its rules, and every node computes with those.
"""

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.steps import ZoneRulesAdopted
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.types.dates.clock_changes import COMPARED_S, RecordedRules, differing_times
from iotdb_cluster.types.dates.recorded_zones import changes_of, newest_rules
from iotdb_cluster.types.dates.time_zones import has_rules
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.spans import ALL_TIMES
from iotdb_cluster.zone_rules import rules_version, zone_of_format_7


def has_older_rules(query: ContinuousQuery) -> bool:
    """Return True if this node has newer time zone rules than those that the query has recorded, or if its zone has
    rules and it has recorded none.

    Rules that are merely different do not count, so a leader with old rules never undoes an update.
    """
    return has_rules(query.time_zone) and (query.rules is None or query.rules.version < rules_version())


def adoption_of_rules(query: ContinuousQuery, precision: Precision, now: int) -> ZoneRulesAdopted:
    """Return the step that gives a query this node's time zone rules.

    If the query's windows follow the local clock, and the old rules were wrong since the query recorded them, the step
    also lists the time ranges in which they were wrong.
    """
    # Windows that were computed while the clock was ahead keep their times, too.
    computed = [span.first for span in query.backlog.taken if span.last == ALL_TIMES.last and not span.deleted]
    since_s = max([now, *computed]) // precision.per_second + 1
    old = query.rules or RecordedRules("", COMPARED_S.start, changes_of(zone_of_format_7(query.time_zone)))
    newest = newest_rules(query.time_zone, since_s)
    schedule = statement_of(query, precision).schedule
    has_local_days = any(length.days or length.months for length in (schedule.unit, schedule.step))
    has_new_difference = any(differing_times(old.changes, newest.changes, range(old.since_s, since_s)))
    losses = []
    if (has_local_days or schedule.local_clock is not None) and has_new_difference:
        # Earlier differences are listed, too. A new query would store their days twice, unless the user deletes them.
        for seconds in differing_times(old.changes, newest.changes, range(COMPARED_S.start, since_s)):
            first, stop = seconds.start * precision.per_second, seconds.stop * precision.per_second
            losses.append(Loss(query.name, LossCause.OLD_ZONE_RULES, query.time_zone, first, stop - 1))
    return ZoneRulesAdopted(*query.step, old.continued_by(newest), tuple(losses))
