"""The health check for nodes whose time zone rules differ."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_node
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.zone_rules import UPDATE_ADVICE


def rules_outdated(survey: HealthSurvey) -> Iterator[Finding]:
    """Report the nodes with outdated time zone rules.

    A node is outdated if another node with a later version of the rules has different rules for a time zone that both
    have used.
    """
    for report in survey.reports.values():
        newer = [other for other in survey.reports.values() if other.time_zone_version > report.time_zone_version]
        zones = {
            zone
            for other in newer
            for zone, digest in report.time_zone_digests.items()
            if other.time_zone_digests.get(zone, digest) != digest
        }
        if zones:
            yield about_node(
                report.node,
                f"has the time zone rules of {report.time_zone_version}, which differ from those of "
                f"{max(other.time_zone_version for other in newer)} on another node for {', '.join(sorted(zones))}. So "
                f"a local time or a day may mean other times there. Run {UPDATE_ADVICE}.",
            )
