"""Replicas that have other points than they must have."""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC

from iotdb_cluster.client.admin.health.problem import Finding, about_group
from iotdb_cluster.client.admin.health.survey import Survey
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import DifferenceReport, Report

_SAVE = "save its replica with 'iotdb-cluster backup DESTINATION --from-dir DATA_DIR'"


def replicas_differ(survey: Survey) -> Iterator[Finding]:
    found: dict[tuple[NodeId, str], list[tuple[Report, DifferenceReport]]] = {}
    for report in survey.reports.values():
        for difference in report.differences:
            found.setdefault((difference.header, difference.database), []).append((report, difference))
    for (header, database), reported in sorted(found.items()):
        report, difference = reported[0]
        here, there = (survey.addresses_of([node]) for node in (report.node.identifier, difference.peer))
        first = _time_text(min(each.first for _, each in reported), report)
        last = _time_text(max(each.last for _, each in reported), report)
        yield about_group(
            header,
            f"has replicas with different points of {database} between {first} and {last}: {here} has "
            f"{difference.own_points} points where they differ, and {there} has {difference.peer_points}. The result "
            f"of a query depends on the node. {_remedy(survey, reported)} Check the memory and disk of that machine.",
        )


def _remedy(survey: Survey, reported: Sequence[tuple[Report, DifferenceReport]]) -> str:
    """A replica is outvoted if it differs from at least two others, and these do not differ from each other."""
    pairs = {frozenset((report.node.identifier, difference.peer)) for report, difference in reported}
    node, count = Counter(node for pair in pairs for node in sorted(pair)).most_common(1)[0]
    if count == len(pairs) > 1:
        return (
            f"Only {survey.addresses_of([node])} differs from the others. Stop it, {_SAVE}, and run "
            "'iotdb-cluster rejoin' there."
        )
    return (
        f"No majority shows which one is right. Stop one node at a time, {_SAVE}, and start it again. Then compare the "
        "backups, and run 'iotdb-cluster rejoin' on the node that is wrong."
    )


def _time_text(time: int, report: Report) -> str:
    precision = Precision(report.timestamp_precision or Precision.MS)
    return time_text(time, UTC, precision) or str(time)
