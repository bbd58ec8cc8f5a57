"""Known mistakes that let background work change an answer. The stories of `tests/sim/stories` must find each."""

from collections import Counter
from dataclasses import replace

from iotdb_cluster.server.query.scan.summaries.reader import SummaryReader
from iotdb_cluster.server.requests.statements.deletes import DeleteStatements
from iotdb_cluster.server.requests.statements.unused_tag_keys import drop_unused_tag_keys
from iotdb_cluster.storage.timeseries.history import joining
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList, leaves_times
from iotdb_cluster.storage.timeseries.parquet.file_layout import Share
from iotdb_cluster.storage.timeseries.store_schema import StoreSchema
from iotdb_cluster.storage.timeseries.summaries import coverage
from iotdb_cluster.storage.timeseries.summaries.format import SourceFile, SummaryIndex
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from tests.sim.bugs.group.bugs import Bug
from tests.sim.stories.model import database_of

BUGS: list[Bug] = []


def bug(owner, attribute, *, budget, also=None):
    """Enter the decorated function as a mistake at that place; `original` is what it replaces."""

    def enter(make):
        BUGS.append(Bug(make.__name__, owner, attribute, make(vars(owner)[attribute]), budget, also))
        return make

    return enter


# ---- prepared writes ----


@bug(StoreSchema, "target_of", budget=300)
def prepared_row_outlasts_the_type_of_its_series(original):
    """A missed expiry: a single row is stored with the type that its series had before."""

    def target_of(self, paths):
        target = original(self, paths)
        return target and (target[0], (*target[1][:2], len(paths)))

    return target_of


# ---- merges ----


@bug(CompactionJob, "_of_present_series", budget=300)
def merge_infers_deleted_series_from_deletions(original):
    """A copy cuts a deletion to the times of some files. The merge then keeps a series in its old and its new type."""

    def of_present_series(self, shares):
        deletions = DeletionList(self._root.deletions)

        def is_left(file, device, name):
            return leaves_times(deletions.for_series(series_path(device, name)), file.clean, LEAST_TIME, GREATEST_TIME)

        return [
            Share(frozenset(key for key in share.columns if is_left(file, device, key[0])), (device,), share.rows)
            for file, share in shares
            for device in share.devices
        ]

    return of_present_series


# ---- summaries ----


@bug(SummaryIndex, "series_key", budget=300)
def summaries_share_a_cache_key(original):
    """Two lists of series that differ only in their length have the same digest."""
    return property(lambda self: self.series_digest)


@bug(coverage, "_outdated_spans", budget=300)
def dropped_file_outdates_no_summary(original):
    """Deleted points return in aggregates."""

    def outdated_spans(summary, files):
        present = Counter(map(SourceFile.of, files.between(summary.index.first, summary.index.last)))
        return sorted((file.min_time, file.max_time) for file in present - Counter(summary.index.sources))

    return outdated_spans


@bug(SummaryReader, "_hours_in_memory", budget=300)
def late_point_at_the_end_of_a_summary_is_missed(original):
    return lambda self, first, last, length: original(self, first, last - 1, length)


# ---- tags ----


@bug(DeleteStatements, "delete_series", budget=300)
def deleted_series_free_their_tag_keys(original):
    """Lines with other tags then take the paths of old results and backups."""

    async def delete_series(self, patterns):
        await original(self, patterns)
        await drop_unused_tag_keys(self._update, [database_of(pattern) for pattern in patterns])

    return delete_series


# ---- copies ----


@bug(joining, "clipped", budget=300)
def copied_deletion_reaches_the_files_of_another_replica(original):
    return lambda deletion, first, last, number: replace(deletion, number=number)


@bug(joining, "bisect_right", budget=300)
def copied_file_forgets_its_applied_deletions(original):
    """They then hide the points that were written after them."""
    return lambda numbers, clean: 0
