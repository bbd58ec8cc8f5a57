"""Health checks for replicas of one group that hold different points."""

from collections.abc import Iterator, Sequence

from iotdb_cluster.health.problem import Finding, about_group, about_node, timestamp_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.disputes import UNDECIDED_DIRECTORY
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import DifferenceReport, Report


def replicas_differ(survey: HealthSurvey) -> Iterator[Finding]:
    found: dict[tuple[NodeId, str], list[tuple[Report, DifferenceReport]]] = {}
    for report in survey.reports.values():
        for difference in report.differences:
            found.setdefault((difference.header, difference.database), []).append((report, difference))
    for (header, database), reported in sorted(found.items()):
        first = timestamp_text(min(each.first for _, each in reported), survey.newest)
        last = timestamp_text(max(each.last for _, each in reported), survey.newest)
        yield about_group(
            header,
            f"has replicas with different points of {database or 'a database'}, somewhere between {first} and {last}. "
            f"{_sides(survey, reported)} A query may give a wrong result until you choose a side. {_remedy(survey)}",
        )


def dispute_undecided(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.undecided_disputes:
            yield about_node(
                report.node,
                "had a replica that differed from another one. A copy or a change of nodes may have replaced one side "
                "before anybody chose, so wrong points may be left. Run 'iotdb-cluster resolve'. If it shows nothing, "
                f"read the notes in {UNDECIDED_DIRECTORY} in the node's data directory, check the points that they "
                "name, and delete the notes.",
            )


def _sides(survey: HealthSurvey, reported: Sequence[tuple[Report, DifferenceReport]]) -> str:
    outvoted = sorted({report.node.identifier for report, difference in reported if difference.is_outvoted})
    if outvoted:
        return f"A majority disagrees with {survey.addresses_of(outvoted)}, so nobody copies these points from there."
    nodes = {node for report, difference in reported for node in (report.node.identifier, difference.peer)}
    return f"The nodes {survey.addresses_of(sorted(nodes))} have found no majority for one side."


def _remedy(survey: HealthSurvey) -> str:
    return (
        "Run 'iotdb-cluster resolve', which shows the values that differ. "
        "Then check the memory and disk of the machine that was wrong."
    )
