"""Finds the files of another replica from which a damaged data file can be written again."""

from collections.abc import Sequence
from operator import attrgetter

from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.storage.timeseries.history.periods import deletions_of
from iotdb_cluster.storage.timeseries.ordering.rebuild import Rebuild, Twin, may_share_points
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import MarkedSpan, SpanLike, overlapping

_BOUNDS = attrgetter("series", "min_time", "max_time", "rows")


async def rebuild_from(
    helper: RemoteHistory, offer: RemoteHistory, damaged: DataFile, checksum: Checksum | None
) -> Rebuild | None:
    """Plan to write a damaged file again from the files of the replica `helper`. Return None if these may lack some of
    its points.

    `offer` describes the damaged replica. `checksum` is that of the points which the file stored, if it is known. The
    caller must still prove that no entry between the log indexes of the two replicas has changed the file's time
    range.
    """
    path, times = damaged.database, MarkedSpan(damaged.min_time, damaged.max_time)
    ours, theirs = offer.database(path), helper.database(path)
    if ours is None or theirs is None:
        return None
    # After a loss, overwritten values may have returned there. They must not replace those of intact files here.
    doubtful: list[SpanLike] = [*theirs.lost_since(ours)]
    doubtful += [unknown for unknown in helper.unknown_in(path) if not unknown.digest]
    if overlapping([times], doubtful):
        return None
    listed = [period for period in await helper.periods(path, last=times.last) if period.last >= times.first]
    periods = await helper.periods_with_files(path, listed) if listed else []
    inputs = tuple(file for period in periods for file in period.files if may_share_points(damaged, file))
    deletions = deletions_of(path, helper.manifest.deletions)
    unusable = {unknown.digest for unknown in helper.unknown_in(path)}
    intact = tuple(file for file in inputs if file.digest not in unusable)
    if intact == inputs:
        return Rebuild(damaged, inputs, deletions)
    # The ranges of two tiles overlap if the names of two kinds of device alternate. Only a twin tells them apart.
    twin = _twin_among(intact, damaged, checksum)
    lacks_only_tiles = all(file.is_tile for file in inputs if file.digest in unusable)
    return Rebuild(damaged, intact, deletions, twin) if twin is not None and lacks_only_tiles else None


def _twin_among(files: Sequence[DataFile], damaged: DataFile, checksum: Checksum | None) -> Twin | None:
    for file in files:
        is_provable = checksum is not None or file.digest == damaged.digest
        if file.is_tile and _BOUNDS(file) == _BOUNDS(damaged) and is_provable:
            return Twin(file.digest, checksum)
    return None
