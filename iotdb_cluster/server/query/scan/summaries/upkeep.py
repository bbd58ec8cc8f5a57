"""Brings the summaries of a store up to date, one at a time."""

from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress

import structlog

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.server.query.scan.summaries.builder import build_summary
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.summaries.format import encode_summary
from iotdb_cluster.storage.timeseries.summaries.planning import next_span, unfolded_count, unsummarized_count

log = structlog.get_logger()

Attempt = Callable[[Sequence[DataFile]], AbstractContextManager[object]]
"""A function that returns the context in which a summary of the given files is computed. See `OptionalJobs`."""


def write_next_summary(
    store: GroupStore,
    has_room_for: Callable[[int], bool] = lambda size: True,
    check: Callable[[], None] = lambda: None,
    attempt: Attempt = nullcontext,
    postponed: Collection[str] = (),
) -> bool:
    """Compute one summary that is missing or outdated. Return False if there is none, or no disk space for it.

    This does not run as a job of the store, so flushes and compactions go on meanwhile. `check` may stop the work by
    raising an exception. Time ranges that compaction is about to change, or that contain a `postponed` or damaged file,
    are left for later. So the result is also False if only such ranges need a summary.
    """
    databases = store.schema.databases()
    store.summaries.keep_only(databases)
    return any(_write_next(store, database, has_room_for, check, attempt, postponed) for database in databases)


def unsummarized_files(store: GroupStore) -> int:
    """Estimate how many data files of a store are waiting for a summary."""
    count = 0
    for database in store.schema.databases():
        with store.reads.pinned_files(database) as (files, _):
            count += unsummarized_count(files, store.summaries.coverage(database, files))
    return count


def unfolded_files(store: GroupStore) -> int:
    """Count the data files of a store that lie in partitions with which compaction has not finished."""
    count = 0
    for database in store.schema.databases():
        with store.reads.pinned_files(database) as (files, _):
            count += unfolded_count(files)
    return count


def _write_next(
    store: GroupStore,
    database: str,
    has_room_for: Callable[[int], bool],
    check: Callable[[], None],
    attempt: Attempt,
    postponed: Collection[str],
) -> bool:
    summaries = store.summaries
    summaries.remove_unusable(database)
    with store.reads.pinned_files(database) as (files, access):
        coverage = summaries.coverage(database, files)
        unusable = {*access.opened.damaged_paths, *postponed}
        span = next_span(files, coverage, unusable) if has_room_for(summaries.refused_bytes) else None
        if span is None:
            # Nothing replaces them for now, and they may have the values of points that the files no longer have.
            for summary in filter(coverage.outdated.__contains__, coverage.summaries):
                summaries.remove(database, summary)
            return False
        # The store has noted the damage for its repair, and the next plan leaves that file out.
        with attempt(files.between(*span)), suppress(FileDamaged):
            content = build_summary(database, files, access, span, check)
            data = encode_summary(content)
            if not has_room_for(len(data)):
                summaries.refused_bytes = len(data)
                return False
            summaries.refused_bytes = 0
            summaries.add(database, data)
            log.info("summary_written", database=database, up_to=content.last, files=len(content.sources))
    return True
