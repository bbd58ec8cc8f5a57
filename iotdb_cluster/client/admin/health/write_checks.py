"""Health checks for writes that succeed, but lose data."""

from collections.abc import Iterator

from iotdb_cluster.client.admin.health.problem import Finding, about_node
from iotdb_cluster.client.admin.health.survey import HealthSurvey
from iotdb_cluster.types.messages.overwrites import advice_on_lines
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.precision import Precision


def points_overwritten(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        overwrites = report.overwrites
        if overwrites.points:
            finer_unit = Precision(overwrites.finer_unit) if overwrites.finer_unit else None
            yield about_node(
                report.node,
                f"has lately lost {counted(overwrites.points, 'point')}, because lines of one request gave a series "
                "different values for one timestamp, and only the last line counts. "
                f"{advice_on_lines(Precision(report.timestamp_precision or Precision.MS), finer_unit)}. "
                "The entries points_overwritten in the gateway's log (log/gateway.log) name the sender and a series.",
            )
