"""Health checks that explain why a change of nodes or of the replica count is waiting.

Every such change waits until the new members of the groups (the learners) have caught up.
"""

from collections.abc import Iterator

from iotdb_cluster.health.copy_texts import lacks_room, missing_room_text, progress_text
from iotdb_cluster.health.problem import Finding, about_node
from iotdb_cluster.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import group_name

WITHOUT_ROOM = "see 'If a change runs out of room' in docs/nodes.md"


def stuck(survey: HealthSurvey) -> Iterator[Finding]:
    for node, report in survey.reports.items():
        if groups := [group for group in _groups_that_await(survey, node) if lacks_room(report, group)]:
            names = ", ".join(group_name(group.header) for group in groups)
            yield about_node(
                report.node,
                f"{missing_room_text(report, groups)} for its new replica of {names}, so the change of nodes or "
                f"replicas cannot end. Make room on its disk, or {WITHOUT_ROOM}.",
            )


def waiting(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.members:
        report = survey.reports.get(node.identifier)
        groups = _groups_that_await(survey, node.identifier)
        if report is None:
            names = ", ".join(group_name(group.header) for group in groups)
            remedy = "Waiting does not help: start this node, or else remove or replace it as 'status' advises"
            reasons = [f"it is to join {names}, but does not respond. {remedy}"] if groups else []
        else:
            reasons = [progress_text(survey, report, group) for group in groups if not lacks_room(report, group)]
        if reasons:
            yield about_node(node, f"must catch up before the change of nodes or replicas ends: {'; '.join(reasons)}.")


def _groups_that_await(survey: HealthSurvey, node: NodeId) -> list[GroupSurvey]:
    """Return the data groups in which this node is a learner, except those that are about to be dissolved.

    A learner of the meta group is reported by `node_joining_or_leaving` instead.
    """
    return [group for group in survey.needed_groups if group.header is not None and node in group.learners]
