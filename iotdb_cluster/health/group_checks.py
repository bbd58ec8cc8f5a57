"""Health checks for data groups, and for the replicas of any group, including the meta group."""

from collections.abc import Iterator

from iotdb_cluster.health.advice import advice_for_group
from iotdb_cluster.health.copy_texts import incomplete_text, lacks_room, missing_room_text, progress_text
from iotdb_cluster.health.node_checks import regressed_groups
from iotdb_cluster.health.problem import Finding, about_group, about_node, duration_text
from iotdb_cluster.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import group_name

PURGE_STUCK_MS = 60_000
"""How long the purge (the deletion of a dropped database in its data groups) may wait before it counts as stuck.

The limit is fixed, because a purge is one entry in the log of each group, whatever the size of the database.
"""


def not_committing(survey: HealthSurvey) -> Iterator[Finding]:
    if survey.lacks_quorum:
        return  # That problem has the same cause, and names the way out.
    for group in survey.needed_groups:
        if survey.is_stalled(group):
            yield about_group(group.header, f"commits nothing, so its series cannot be written. {_why(survey, group)}.")


def _why(survey: HealthSurvey, group: GroupSurvey) -> str:
    if survey.has_lost_majority(group):
        situation = "It has no leader, and no majority of its members responds"
        return advice_for_group(survey, survey.voters_without_majority(group), situation).text
    state = f"Its leader waits to commit entry {group.commit + 1}" if group.is_led else "It has no leader"
    return (
        f"{state}, and nothing was committed for {duration_text(survey.stalled_s[group.header])} or longer. "
        f"Check the network, the disks and the logs of {survey.addresses_of(group.voters)}"
    )


def purge_stuck(survey: HealthSurvey) -> Iterator[Finding]:
    # Only the newest meta log counts. A node that lags still lists purges that are over.
    for header, waited_ms in sorted(survey.newest.purge_waits_ms.items()):
        if waited_ms >= PURGE_STUCK_MS and header in survey.groups:
            yield about_group(
                header,
                f"has not deleted a database that was dropped {duration_text(waited_ms / 1000)} ago or earlier, so its "
                "name cannot be used again yet. The group must commit, its leader must follow the meta group, and a "
                "move of the database must end. Solve the other problems first, then check the logs of "
                f"{survey.addresses_of(survey.groups[header].voters)}.",
            )


def leftover_kept(survey: HealthSurvey) -> Iterator[Finding]:
    for header in sorted(survey.leftover_groups):
        yield about_group(
            header,
            "keeps a database that was dropped before the upgrade to 0.4, because it may hold rows of a living "
            "database. Backups lack these rows, and moves that would lose them wait. The line 'leftover_kept' in the "
            "log of the group's leader names the living database. Follow 'Dropping a database' in "
            "docs/upgrade.md.",
        )


def replica_disputed(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.disputed_groups:
            yield about_node(
                report.node,
                f"has left {', '.join(map(group_name, report.disputed_groups))}, but keeps its replica: another node "
                "has committed other entries, and neither side has a majority. Probably a node was put back to an old "
                "copy. Start the members that are off. If all run, stop this node and save its entries with "
                "'iotdb-cluster backup DESTINATION --from-dir DATA_DIR', and then run 'iotdb-cluster rejoin'.",
            )


def replica_behind(survey: HealthSurvey) -> Iterator[Finding]:
    for node, report in survey.reports.items():
        groups = _groups_behind(survey, node, by_move=False)
        if not groups or regressed_groups(survey, node):
            continue
        lags = "; ".join(progress_text(survey, report, group) for group in groups if not lacks_room(report, group))
        if full := [group for group in groups if lacks_room(report, group)]:
            names = ", ".join(group_name(group.header) for group in full)
            yield about_node(
                report.node,
                f"cannot catch up: it {missing_room_text(report, full)} of free space for {names}. Make room on its "
                f"disk; it then goes on by itself.{f' Besides, {lags}.' if lags else ''}{incomplete_text(report)}",
            )
        else:
            yield about_node(
                report.node,
                f"has not caught up: {lags}. After a start, wait. If it gets no further, check its log, its disk and "
                f"the network.{incomplete_text(report)}",
            )


def replica_copying(survey: HealthSurvey) -> Iterator[Finding]:
    for node, report in survey.reports.items():
        if groups := _groups_behind(survey, node, by_move=True):
            lags = "; ".join(progress_text(survey, report, group) for group in groups)
            yield about_node(
                report.node,
                f"copies moved data later than the other replicas: {lags}. Stop no other node until it has caught up.",
            )


def _groups_behind(survey: HealthSurvey, node: NodeId, *, by_move: bool) -> list[GroupSurvey]:
    """Return the groups in which a node lags.

    With `by_move`, these are the groups where it is still copying the files of a slot move, and otherwise all the
    others in which it lags.
    """
    groups = [group for header, group in survey.groups.items() if (header, node) in survey.behind_s]
    return [group for group in groups if _is_behind_by_move(survey, group, node) == by_move]


def _is_behind_by_move(survey: HealthSurvey, group: GroupSurvey, node: NodeId) -> bool:
    """Tell whether a node may lag in this group only because it is still copying the files of a move.

    A move waits only for a majority of its target group, so the other members stay behind until they have the files,
    too.
    """
    view = group.views.get(node)
    if group.header is None or view is None or view.leader is None or view.is_incomplete:
        return False
    return view.may_lag_by_move
