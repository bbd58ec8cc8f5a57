"""Health checks for names and addresses: nodes that their peers refuse, cloned nodes, and DNS failures."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_node
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node


def refused(survey: HealthSurvey) -> Iterator[Finding]:
    """Report the responding nodes that other members refuse.

    Such a node may look healthy, because its open connections keep working. If a refused node does not respond,
    `node_silent` reports it instead.
    """
    for report in survey.reports.values():
        if refusal := refusal_by_peers(survey, report.node):
            yield about_node(report.node, f"{refusal}.")


def refusal_by_peers(survey: HealthSurvey, node: Node) -> str | None:
    """Say which peers refuse this node and why, as in "is refused by ...", without a final full stop.

    Return None if no peer refuses the node.
    """
    reasons = {
        peer: report.refused_members[node.identifier]
        for peer, report in survey.reports.items()
        if node.identifier in report.refused_members
    }
    return f"is refused by {survey.addresses_of(reasons)}: {min(reasons.values())}" if reasons else None


def cloned(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.members:
        sources = {report.clones.get(node.identifier, "") for report in survey.reports.values()} - {""}
        if sources:
            yield about_node(
                node,
                f"has a clone, which has called from {', '.join(sorted(sources))} within the last half hour. The "
                "cluster refuses the clone, and the original needs nothing. Stop the node on the clone's machine, and "
                "keep it from starting again.",
            )


def lookup_failing(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.name_troubles:
            yield about_node(
                report.node,
                f"has trouble with DNS: {'; '.join(report.name_troubles)}. Check the name servers of its machine, or "
                "enter the nodes in its /etc/hosts. After a restart, it reaches only the nodes whose names it finds.",
            )
