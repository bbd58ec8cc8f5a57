"""Why a change of nodes or replicas waits. Each one waits until the new members of groups have caught up."""

from collections.abc import Iterator
from math import ceil

from iotdb_cluster.client.admin.health.problem import Finding, about_node
from iotdb_cluster.client.admin.health.survey import GroupSurvey, Survey
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import Report, group_name

WITHOUT_ROOM = "see 'If a change runs out of room' in docs/operate.md"


def stuck(survey: Survey) -> Iterator[Finding]:
    for node, report in survey.reports.items():
        if groups := [group for group in _groups_that_await(survey, node) if _lacks_room(report, group)]:
            names = ", ".join(group_name(group.header) for group in groups)
            missing_mb = ceil(_missing_bytes(report, groups) / MIB)
            yield about_node(
                report.node,
                f"lacks {missing_mb} MB or more for its new replica of {names}, so the change of nodes or replicas "
                f"cannot end. Make room on its disk, or {WITHOUT_ROOM}.",
            )


def waiting(survey: Survey) -> Iterator[Finding]:
    for node in survey.members:
        report = survey.reports.get(node.identifier)
        groups = _groups_that_await(survey, node.identifier)
        if report is None:
            names = ", ".join(group_name(group.header) for group in groups)
            reasons = [f"it is to join {names}, but does not respond"] if groups else []
        else:
            reasons = [_progress(survey, report, group) for group in groups if not _lacks_room(report, group)]
        if reasons:
            yield about_node(node, f"must catch up before the change of nodes or replicas ends: {'; '.join(reasons)}.")


def _groups_that_await(survey: Survey, node: NodeId) -> list[GroupSurvey]:
    """The data groups with this learner. `node_joining_or_leaving` tells of a learner of the meta group."""
    return [group for group in survey.needed_groups if group.header is not None and node in group.learners]


def _lacks_room(report: Report, group: GroupSurvey) -> bool:
    """A node without a snapshot catches up by the log. It refuses inserts once half of its reserve is used."""
    snapshot = report.snapshot_of(group.header)
    return 2 * report.disk_free_bytes < report.disk_reserve_bytes if snapshot is None else snapshot.lacks_room


def _missing_bytes(report: Report, groups: list[GroupSurvey]) -> int:
    """What the node needs to copy these groups, and still take writes."""
    snapshots = filter(None, (report.snapshot_of(group.header) for group in groups))
    needed_bytes = sum(snapshot.total_bytes - snapshot.copied_bytes for snapshot in snapshots)
    return max(1, needed_bytes + report.disk_reserve_bytes - report.disk_free_bytes)


def _progress(survey: Survey, report: Report, group: GroupSurvey) -> str:
    name = group_name(group.header)
    view = group.views.get(report.node.identifier)
    if view is None:
        return f"it has no replica of {name} yet"
    if view.leader is None:
        return f"it hears no leader of {name}"
    snapshot = report.snapshot_of(group.header)
    if snapshot is None:
        return f"it has applied {view.last_applied} of {group.commit} entries of {name}"
    if snapshot.has_failed:
        leader = survey.addresses_of([view.leader])
        return f"its copy of {name} has failed, and is repeated (see 'snapshot_not_taken' in the log of {leader})"
    return f"it has copied {snapshot.copied_bytes // MIB} of {ceil(snapshot.total_bytes / MIB)} MB of {name}"
