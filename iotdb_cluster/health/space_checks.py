"""Health checks for disks that are full or nearly full, with advice on deleted points that still take up space."""

from collections.abc import Iterator, Mapping
from math import ceil

from iotdb_cluster.health.problem import Finding, about_node, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.disk import DirectorySize, Wait, WaitingSpace
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB, size_text
from iotdb_cluster.types.status.report import Report

_REMEDY = (
    "Make room: remove other files, or enlarge the disk. Or back up to another disk, and then set a shorter TTL for "
    'the raw points (docs/failures.md, "A full disk").'
)
_NOTABLE_DELAY_MS = 3_600_000
"""The lag of expiry behind the clock from which the advice mentions it.

With a smaller lag, a TTL frees about as much space as the operator expects.
"""


def full(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.is_disk_full:
            yield about_node(report.node, f"takes no writes, because its disk is full: {_room(report, survey)}")


def low(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if not report.is_disk_full and report.disk_free_bytes < DiskFloors.of(report.disk_reserve_bytes).low_bytes:
            yield about_node(
                report.node, f"will soon take no writes, because its disk is filling up: {_room(report, survey)}"
            )


def _room(report: Report, survey: HealthSurvey) -> str:
    ballast = f" ({report.ballast_bytes // MIB} MB of them in its ballast file)" if report.ballast_bytes else ""
    free = f"{report.disk_free_bytes // MIB} MB are free{ballast}"
    sentences = [f"{free}, and disk_reserve_mb is {report.disk_reserve_bytes // MIB}."]
    if report.is_disk_overstated:
        sentences.append("df shows more, but the file system refuses that space: look for a quota.")
    sentences += _kept(report.kept_directories)
    sentences += map(_waiting, report.waiting_space)
    # Nobody should delete more while it is unknown what the last deletion has gained.
    is_pending = any(_is_pending(space) for space in report.waiting_space)
    sentences += ["Delete no more until that is done."] if is_pending else _remedy(survey.newest)
    return " ".join(sentences)


def _kept(directories: Mapping[str, DirectorySize]) -> Iterator[str]:
    """Yield sentences that name the directories which are never deleted automatically, and their sizes.

    The hard links in these directories also keep the space of expired files from being freed.
    """
    sizes = {name: size for name, size in directories.items() if size != DirectorySize()}
    for name, size in sizes.items():
        text = f"{name}/ in its data directory takes {size_text(size.own_bytes)}"
        if size.linked_bytes:
            text += f", and keeps another {size_text(size.linked_bytes)} from being freed later"
        yield f"{text}."
    if sizes:
        yield "These files may be the only copy of some points: move them to another disk, or see docs/recovery.md."


def _remedy(cluster: Report) -> Iterator[str]:
    """Yield the advice on how to free disk space.

    It recommends a TTL, because continuous queries and pipes may pass a DELETE on, but not expiry.
    """
    yield _REMEDY
    if cluster.clock.ahead_ms > _NOTABLE_DELAY_MS:
        delay = duration_text(cluster.clock.ahead_ms / 1_000)
        yield f"Expiry is {delay} behind the clock. If the clock is right, run ACCEPT CLOCK, too."
    if any(not query.is_dropped for query in cluster.continuous_queries):
        yield (
            "A DELETE would also remove results of continuous queries. Expiry no longer waits for these, so keep the "
            "points from ComputedUntil on (SHOW CQS)."
        )
    if any(not pipe.is_incoming for pipe in cluster.pipes):
        yield (
            "A pipe with --deletes would carry a DELETE to its centre. Expiry no longer waits for pipes, so keep the "
            "points from OldestPending on (SHOW PIPES DETAILS)."
        )


def _is_pending(space: WaitingSpace) -> bool:
    """Tell whether the operator should wait for the space of these deleted points to be freed before deleting more.

    A TTL always leaves some points that no flush has counted yet, and those are no reason to wait.
    """
    return space.wait in (Wait.ROOM, Wait.LOG) or (space.wait != Wait.SCATTERED and space.size_bytes >= MIB)


def _waiting(space: WaitingSpace) -> str:
    points = f"About {ceil(space.size_bytes / MIB)} MB of deleted points" if space.size_bytes else "Deleted points"
    match space.wait:
        case Wait.TURN if space.size_bytes:
            return f"{points} are being freed."
        case Wait.TURN:
            return "The space of the latest deletions is freed within ten minutes, or after FLUSH."
        case Wait.ROOM:
            # A job may use only a part of the free space.
            missing_mb = ceil(2 * space.missing_bytes / MIB)
            return f"{points} wait, because new files must be written first: remove {missing_mb} MB of other files."
        case Wait.SCATTERED:
            return f"{points} stay, because they are only a small part of their files."
        case Wait.READERS:
            return (
                f"{points} wait for the queries, backups or copies that still read their files. A backup that was "
                "killed keeps them for snapshot_timeout_ms, by default ten minutes."
            )
        case Wait.DAMAGE:
            return f"{points} wait for the repair of a damaged file, or for a compaction that has failed."
        case Wait.LOG:
            return (
                "It has no room for the writes that it has missed, so later deletions do not reach it: remove other "
                'files there, or enlarge that disk (docs/failures.md, "A full disk").'
            )
    return f"{points} wait."
