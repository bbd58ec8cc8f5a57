"""Phrases that say how far a replica has caught up, or how much disk space it lacks to do so.

Several health checks share them, so that all problems use the same wording.
"""

from collections.abc import Sequence
from math import ceil

from iotdb_cluster.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.report import Report, group_name


def lacks_room(report: Report, group: GroupSurvey) -> bool:
    """Tell whether a node lacks the disk space to catch up in this group. For the meta group, the result is False.

    A node that is not copying a snapshot catches up from the log, and refuses inserts once less than half of
    `disk_reserve_mb` is free.
    """
    if group.header is None:
        return False
    snapshot = report.snapshot_of(group.header)
    if snapshot is not None:
        return snapshot.lacks_room
    return report.disk_free_bytes < DiskFloors.of(report.disk_reserve_bytes).way_out_bytes


def missing_bytes(report: Report, left_bytes: int) -> int:
    """Return how much more free disk space a node needs in order to copy `left_bytes` and still accept writes.

    The result is at least 1, because this is called only for a node that is known to lack space.
    """
    kept_bytes = max(report.disk_reserve_bytes, report.copy_floor_bytes)
    return max(1, left_bytes + kept_bytes - report.disk_free_bytes)


def missing_room_text(report: Report, groups: Sequence[GroupSurvey]) -> str:
    snapshots = filter(None, (report.snapshot_of(group.header) for group in groups))
    left_bytes = sum(snapshot.needed_bytes for snapshot in snapshots)
    return f"lacks {ceil(missing_bytes(report, left_bytes) / MIB)} MB or more"


def incomplete_text(report: Report) -> str:
    """Return an extra sentence that warns of the node's incomplete replicas (whose files are being replaced in steps),
    or an empty string if it has none.
    """
    names = ", ".join(group_name(view.header) for view in report.groups if view.is_incomplete)
    if not names:
        return ""
    return (
        f" It replaces its files of {names} in steps, for lack of room. Until that has ended, it serves none of that "
        "data, so stop no other node."
    )


def progress_text(survey: HealthSurvey, report: Report, group: GroupSurvey) -> str:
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
    if snapshot.compared_bytes and not snapshot.total_bytes:
        return (
            f"it looks for what it lacks of {name}, and has compared {snapshot.compared_bytes // MIB} MB of its files"
        )
    return f"it has copied {snapshot.copied_bytes // MIB} of {ceil(snapshot.total_bytes / MIB)} MB of {name}"
