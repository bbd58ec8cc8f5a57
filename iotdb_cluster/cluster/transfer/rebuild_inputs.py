"""Finds the files of a helper from which a decayed file can be written again."""

from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.storage.timeseries.history.periods import deletions_of
from iotdb_cluster.storage.timeseries.ordering.rebuild import Rebuild, may_share_points
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.spans import MarkedSpan, SpanLike, overlapping


async def rebuild_from(helper: RemoteHistory, offer: RemoteHistory, damaged: DataFile) -> Rebuild | None:
    """None if the helper cannot vouch for all points that a file of the offer may have had.

    The caller must still prove that the times of that file have not changed between both indexes.
    """
    path, times = damaged.database, MarkedSpan(damaged.min_time, damaged.max_time)
    ours, theirs = offer.database(path), helper.database(path)
    if ours is None or theirs is None:
        return None
    # After a loss, overwritten values may have returned there. They must not replace those of intact files here.
    doubtful: list[SpanLike] = [span for loss in theirs.losses if loss not in ours.losses for span in loss.spans]
    doubtful += [unknown for unknown in helper.unknown_in(path) if not unknown.digest]
    if overlapping([times], doubtful):
        return None
    listed = [period for period in await helper.periods(path, last=times.last) if period.last >= times.first]
    periods = await helper.periods_with_files(path, listed) if listed else []
    inputs = tuple(file for period in periods for file in period.files if may_share_points(damaged, file))
    if not {unknown.digest for unknown in helper.unknown_in(path)}.isdisjoint(file.digest for file in inputs):
        return None
    return Rebuild(damaged, inputs, deletions_of(path, helper.manifest.deletions))
