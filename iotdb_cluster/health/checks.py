"""The table of all health checks, with one entry for each kind of problem.

To add one:

1. If the reports lack the fact, add a field with a default in `types/status/report.py`, and fill it in
   `server/node/reports/reporting.py`.
   Nodes of earlier releases send no such field, so the default must not look like a problem.
2. Write a function from a `HealthSurvey` to its findings, in the module of its subject, and enter it in `CHECKS`.
3. Add its row to the faults or the warnings in docs/problems.md.

`status`, `clusterStatus`, SHOW PROBLEMS, the console, the metrics and the alerts then show it.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from iotdb_cluster.health import (
    address_checks,
    clock_checks,
    cluster_checks,
    disk_checks,
    file_checks,
    group_checks,
    job_checks,
    learner_checks,
    link_checks,
    move_checks,
    node_checks,
    pipe_checks,
    query_checks,
    replica_checks,
    rollback_checks,
    series_checks,
    space_checks,
    time_zone_checks,
    zone_checks,
)
from iotdb_cluster.health.problem import Finding, Problem, Severity
from iotdb_cluster.health.survey import HealthSurvey


class Check(NamedTuple):
    kind: str
    severity: Severity
    find: Callable[[HealthSurvey], Iterable[Finding]]
    is_outage: bool = False
    """True if this kind of problem means that some or all series cannot be written."""


CHECKS = (
    Check("not_bootstrapped", Severity.FAULT, cluster_checks.not_bootstrapped, is_outage=True),
    Check("no_quorum", Severity.FAULT, cluster_checks.no_quorum, is_outage=True),
    Check("group_not_committing", Severity.FAULT, group_checks.not_committing, is_outage=True),
    Check("start_waiting", Severity.FAULT, rollback_checks.start_waiting),
    Check("groups_disagree", Severity.FAULT, rollback_checks.groups_disagree),
    Check("database_unknown", Severity.FAULT, rollback_checks.database_unknown),
    Check("node_of_other_cluster", Severity.FAULT, node_checks.of_other_cluster),
    Check("called_by_other_cluster", Severity.FAULT, node_checks.called_by_other_cluster),
    Check("node_diverged", Severity.FAULT, node_checks.diverged),
    Check("replica_disputed", Severity.FAULT, group_checks.replica_disputed),
    Check("replicas_differ", Severity.FAULT, replica_checks.replicas_differ),
    Check("node_regressed", Severity.FAULT, node_checks.regressed),
    Check("node_emptied", Severity.FAULT, node_checks.emptied),
    Check("node_refused", Severity.FAULT, address_checks.refused),
    Check("link_drops_packets", Severity.FAULT, link_checks.drops_packets),
    Check("node_silent", Severity.FAULT, node_checks.silent),
    Check("node_starting", Severity.FAULT, node_checks.starting),
    Check("node_stopping", Severity.FAULT, node_checks.stopping),
    Check("replica_behind", Severity.FAULT, group_checks.replica_behind),
    Check("partly_cut_off", Severity.FAULT, node_checks.partly_cut_off),
    Check("format_conflict", Severity.FAULT, node_checks.format_conflict),
    Check("disk_full", Severity.FAULT, space_checks.full),
    Check("flush_failing", Severity.FAULT, file_checks.flush_failing),
    Check("file_damaged", Severity.FAULT, file_checks.damaged),
    Check("certificate_expired", Severity.FAULT, node_checks.certificate_expired),
    Check("change_stuck", Severity.FAULT, learner_checks.stuck),
    Check("move_stuck", Severity.FAULT, move_checks.stuck),
    Check("purge_stuck", Severity.FAULT, group_checks.purge_stuck),
    # A fault would hold up the restarts that raise the limit.
    Check("series_do_not_fit", Severity.WARNING, series_checks.change_waits),
    Check("series_at_limit", Severity.WARNING, series_checks.at_limit),
    Check("clock_jumped", Severity.WARNING, clock_checks.jumped),
    Check("clock_behind", Severity.WARNING, clock_checks.behind),
    Check("time_zone_rules_differ", Severity.WARNING, time_zone_checks.rules_outdated),
    Check("dispute_undecided", Severity.WARNING, replica_checks.dispute_undecided),
    Check("leftover_kept", Severity.WARNING, group_checks.leftover_kept),
    Check("replacement_unconfirmed", Severity.WARNING, node_checks.replacement_unconfirmed),
    Check("node_cloned", Severity.WARNING, address_checks.cloned),
    Check("name_lookup_failing", Severity.WARNING, address_checks.lookup_failing),
    Check("process_failing", Severity.WARNING, node_checks.process_failing),
    Check("compaction_failing", Severity.WARNING, file_checks.compaction_failing),
    Check("file_rewritten", Severity.WARNING, file_checks.rewritten),
    Check("node_overloaded", Severity.WARNING, node_checks.overloaded),
    Check("disk_slow", Severity.WARNING, disk_checks.slow),
    Check("link_slow", Severity.WARNING, link_checks.slow),
    Check("disk_low", Severity.WARNING, space_checks.low),
    Check("alias_hidden", Severity.WARNING, series_checks.alias_hidden),
    Check("series_too_fast", Severity.WARNING, series_checks.too_fast),
    Check("series_near_limit", Severity.WARNING, series_checks.near_limit),
    Check("certificate_expiring", Severity.WARNING, node_checks.certificate_expiring),
    Check("query_results_lost", Severity.WARNING, query_checks.results_lost),
    Check("query_failing", Severity.WARNING, query_checks.failing),
    Check("query_lagging", Severity.WARNING, query_checks.lagging),
    Check("expiry_waiting", Severity.WARNING, query_checks.expiry_waiting),
    Check("pipe_points_lost", Severity.WARNING, pipe_checks.points_lost),
    Check("pipe_failing", Severity.WARNING, pipe_checks.failing),
    Check("pipe_lagging", Severity.WARNING, pipe_checks.lagging),
    Check("rename_unfinished", Severity.WARNING, series_checks.rename_unfinished),
    Check("job_silent", Severity.WARNING, job_checks.silent),
    Check("job_waiting", Severity.WARNING, job_checks.waiting),
    Check("job_dropping", Severity.WARNING, job_checks.dropping),
    Check("upgrade_incomplete", Severity.WARNING, cluster_checks.upgrade_incomplete),
    Check("node_joining_or_leaving", Severity.WARNING, node_checks.joining_or_leaving),
    Check("change_waiting", Severity.WARNING, learner_checks.waiting),
    Check("replica_copying", Severity.WARNING, group_checks.replica_copying),
    Check("zone_holds_all_replicas", Severity.WARNING, zone_checks.holds_all_replicas),
    Check("zone_holds_majority", Severity.WARNING, zone_checks.holds_majority),
    Check("zone_missing", Severity.WARNING, zone_checks.missing),
    Check("nodes_unbalanced", Severity.WARNING, cluster_checks.unbalanced),
)
"""All health checks. Problems are listed in this order, so the most serious kinds come first."""

OUTAGES = frozenset(check.kind for check in CHECKS if check.is_outage)


def find_problems(survey: HealthSurvey) -> tuple[Problem, ...]:
    return tuple(Problem(check.kind, check.severity, *finding) for check in CHECKS for finding in check.find(survey))
