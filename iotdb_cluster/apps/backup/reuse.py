"""Lets a generation keep files of the one before it, although the replica that it reads has other files.

Each replica flushes and merges at its own moments. So without this, a backup would copy everything again whenever its
usual replica is off, or has written its history again as tiles.

The plan is that of all copies (`cluster/transfer/copy_plan.py`): it keeps a period only if its checksum equals the
replica's. A generation saves the checksums that its replica knew. It computes one only where tiles have replaced files.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import replace

from iotdb_cluster.apps.backup.archive import archived
from iotdb_cluster.apps.backup.parts import OfferedPart, Part, content_of_buckets
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.copy_plan import Holding, plan_copy
from iotdb_cluster.cluster.transfer.pull import is_damage
from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.spans import Pair, pair_up

_LARGER_MAX = 2
"""Files are not kept if they are so many times larger than the replica's. Most of their points are then deleted."""

_UNREAD_MAX_BYTES = 256 * MIB
"""A replica is not asked to read a larger period for its checksum, because that could outlast the request."""

ReadChecksums = Callable[[Part, Sequence[Period]], dict[Period, Checksum]]
"""Computes the checksums of saved periods, and leaves out those that cannot be read."""


def part_to_save(
    database: str, offered: OfferedPart, earlier: Iterable[Part], unusable: Container[str], read: ReadChecksums
) -> Part:
    """A part with the points of the offer, whose files have their names in the archive.

    `earlier` are the parts of the last generation. `unusable` has the `directory_path` of files that must not be kept.
    """
    before = next((part for part in earlier if _is_comparable(part, offered)), None)
    checksums = {} if before is None else _checksums_worth_keeping(database, before, offered, read)
    as_offered = Part(offered.node, archived(offered.content), offered.buckets, offered.checksums)
    if before is None or offered.history is None or not checksums:
        return as_offered
    holding = Holding(before.content.files, before.content.deletions, checksums.get, unusable)
    try:
        planning = plan_copy(offered.history, {database: [holding]}, {database}, range_sources=offered.range_sources)
        plan = drive(planning, MonotonicClock())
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


def _checksums_worth_keeping(database: str, before: Part, offered: Part, read: ReadChecksums) -> dict[Period, Checksum]:
    """The checksums of the periods that have files which the offer lacks.

    A period is its own key, so with any further deletion its checksum is unknown.
    """
    digests = {file.digest for file in offered.content.files}
    periods = list(periods_of(before.content.files, deletions_of(database, before.content.deletions)))
    checksums: dict[Period, Checksum] = {}
    tile_starts = {file.min_time for file in offered.content.files if file.is_tile}
    unread: list[Period] = []
    for pair in pair_up(periods, offered.periods()):
        is_offered = all(file.digest in digests for period in pair.own for file in period.files)
        is_wasteful = sum(each.size for each in pair.own) > _LARGER_MAX * sum(each.size for each in pair.other)
        is_slow = any(each.checksum is None and each.size > _UNREAD_MAX_BYTES for each in pair.other)
        if is_offered or is_wasteful or is_slow:
            continue
        checksums |= {each: before.checksums[each.first] for each in pair.own if each.first in before.checksums}
        if _may_have_become_tiles(pair, tile_starts):
            unread += [each for each in pair.own if each.first not in before.checksums]
    return checksums | read(before, unread)


def _may_have_become_tiles(pair: Pair[Period, PeriodSummary], tile_starts: Container[int]) -> bool:
    """False if the replica has points before or after the saved ones. Reading these could only show a difference."""
    is_covered = (pair.own[0].first, pair.own[-1].last) == (pair.first, pair.last)
    had_tiles = any(file.is_tile for period in pair.own for file in period.files)
    return is_covered and not had_tiles and any(each.first in tile_starts for each in pair.other)


def _offered_bytes(part: Part, offered: Part) -> int:
    digests = {file.digest for file in offered.content.files}
    return sum(file.size for file in part.content.files if file.digest in digests)
