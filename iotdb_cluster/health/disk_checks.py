"""The health check for disks that are slow, stall or hang."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_node, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.status.report import DiskReport

HANGING_MS = 5_000
"""The duration from which a single unfinished sync triggers the warning.

One sync is enough, because a node cannot judge its disk while it is waiting for the disk.
"""

WELL_MS = 30_000
"""The time without a slow sync after which the warning says that the disk was slow, rather than that it is."""

_REMEDY = "Check the disk, and what else uses it, such as a backup or a RAID rebuild."


def slow(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        disk = report.disk
        if disk.running_sync_ms >= HANGING_MS:
            waited = duration_text(disk.running_sync_ms / 1000)
            yield about_node(report.node, f"has been waiting for its disk for {waited}. {_REMEDY}")
        elif disk.is_slow:
            yield about_node(report.node, f"{_trouble(disk)} {_REMEDY}")


def _trouble(disk: DiskReport) -> str:
    hold = duration_text(disk.hold_ms / 1000)
    if disk.well_ms >= WELL_MS:
        return (
            f"had a slow disk until {duration_text(disk.well_ms / 1000)} ago: syncs took {disk.sync_ms} ms. It leaves "
            f"the leading to other nodes until the disk has been well for {hold}."
        )
    if disk.is_stalling:
        figures = f"has a disk that stalls again and again, for {disk.sync_ms} ms or more."
    else:
        figures = (
            f"has a slow disk: a sync takes {disk.sync_ms} ms, and at most {max(1, disk.others_sync_ms)} ms on most "
            "nodes."
        )
    return f"{figures} It leaves the leading to other nodes until the disk has been well for {hold}."
