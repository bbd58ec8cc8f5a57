"""Lets a generation keep files of the one before it, although the replica that it reads has other files.

Each replica flushes and merges at its own moments. So without this, a backup would copy everything again whenever its
usual replica is off. The plan is that of all copies (`cluster/transfer/copy_plan.py`): it keeps a period only if its
checksum equals the replica's. A generation saves the checksums that its replica knew, and computes none itself.
"""

from collections.abc import Container, Iterable
from dataclasses import replace

from iotdb_cluster.apps.backup.archive import archived
from iotdb_cluster.apps.backup.parts import OfferedPart, Part, content_of_buckets
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.copy_plan import Holding, plan_copy
from iotdb_cluster.cluster.transfer.pull import is_damage
from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.types.periods import Checksum, pair_up

_LARGER_MAX = 2
"""Files are not kept if they are so many times larger than the replica's. Most of their points are then deleted."""


def part_to_save(database: str, offered: OfferedPart, earlier: Iterable[Part], unusable: Container[str]) -> Part:
    """A part with the points of the offer, whose files have their names in the archive.

    `earlier` are the parts of the last generation. `unusable` has the `directory_path` of files that must not be kept.
    """
    before = next((part for part in earlier if _is_comparable(part, offered)), None)
    checksums = {} if before is None else _checksums_worth_keeping(database, before, offered)
    as_offered = Part(offered.node, archived(offered.content), offered.buckets, offered.checksums)
    if before is None or offered.history is None or not checksums:
        return as_offered
    holding = Holding(before.content.files, before.content.deletions, checksums.get, unusable)
    try:
        plan = drive(plan_copy(offered.history, {database: [holding]}, {database}), MonotonicClock())
    except RequestError as error:
        if not is_damage(error):
            raise
        # No replica can compute the checksum of a miswritten file, but each can still serve its bytes.
        return as_offered
    content = archived(content_of_buckets(plan.manifest, database, offered.buckets))
    known = {period.first: checksum for period, checksum in plan.periods[database] if checksum is not None}
    part = Part(offered.node, content, offered.buckets, known)
    # The next backup asks the replica that has most of these files, because equal files need no checksums.
    return part if 2 * _offered_bytes(part, offered) >= content.size_bytes else replace(part, node=before.node)


def _is_comparable(part: Part, offered: Part) -> bool:
    """The deletions of a part are restricted to its buckets, and its schema says how its files are read."""
    return (
        part.buckets == offered.buckets
        and [each.generation for each in part.content.databases]
        == [each.generation for each in offered.content.databases]
        and part.widened_series().of_device == offered.widened_series().of_device
    )


def _checksums_worth_keeping(database: str, before: Part, offered: Part) -> dict[Period, Checksum]:
    """The checksums of the periods that have files which the offer lacks.

    A period is its own key, so with any further deletion its checksum is unknown.
    """
    digests = {file.digest for file in offered.content.files}
    periods = list(periods_of(before.content.files, deletions_of(database, before.content.deletions)))
    checksums: dict[Period, Checksum] = {}
    for pair in pair_up(periods, offered.periods()):
        is_offered = all(file.digest in digests for period in pair.own for file in period.files)
        is_wasteful = sum(each.size for each in pair.own) > _LARGER_MAX * sum(each.size for each in pair.other)
        if not (is_offered or is_wasteful):
            checksums |= {each: before.checksums[each.first] for each in pair.own if each.first in before.checksums}
    return checksums


def _offered_bytes(part: Part, offered: Part) -> int:
    digests = {file.digest for file in offered.content.files}
    return sum(file.size for file in part.content.files if file.digest in digests)
