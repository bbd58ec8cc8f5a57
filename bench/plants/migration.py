"""Gives a built history what a node would have made of it: stored partitions, summaries, and records of tests.

A node needs hours for five years, because it reads each file and rations that work. Here the node's own code
summarizes only one of the spans that have the same points at other times.
"""

from dataclasses import replace
from math import inf

from bench.plants.plant import DATABASE, Plant
from iotdb_cluster.columns.runs import RunStatistics
from iotdb_cluster.server.query.scan.summaries.builder import build_summary
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.tested_files import TestedFiles
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.parquet.partitions import PartitionState
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.summaries.format import SourceFile, SummaryContent, encode_summary
from iotdb_cluster.storage.timeseries.summaries.planning import next_span
from iotdb_cluster.types.disk import Disk


def migrate(disk: Disk, directory: str, manifest: Manifest, plant: Plant) -> None:
    """Save the manifest of a stopped node's store as a catalog, and write the summaries. Its files have their facts."""
    settings = StoreSettings(format=manifest.format)
    catalog = Catalog.of(manifest, settings)
    files = catalog.file_sets[DATABASE]
    *complete, _ = files.partitions()
    tidy = files.with_states(dict.fromkeys(complete, PartitionState.TIDY))
    save_catalog(disk, directory, catalog.with_files(DATABASE, tidy))
    _write_summaries(GroupStore.open(disk, directory, settings, submit=lambda task: task()), plant)


def record_as_tested(disk: Disk, directory: str, manifest: Manifest) -> None:
    """Leave the records that a node has of the files that it has written. Otherwise it would decode them all."""
    cache = ChecksumCache(disk, directory)
    TestedFiles(cache).add(manifest.files)
    cache.save(spare_bytes=inf)


def _write_summaries(store: GroupStore, plant: Plant) -> None:
    models: dict[tuple[int, int], SummaryContent] = {}
    with store.reads.pinned_files(DATABASE) as (files, access):
        while (span := next_span(files, store.summaries.coverage(DATABASE, files), damaged=())) is not None:
            first, last = span
            shape = first % plant.period_ms, last - first
            if shape not in models:
                models[shape] = build_summary(DATABASE, files, access, span, check=lambda: None)
            content = _shifted(models[shape], first - models[shape].first, files)
            store.summaries.add(DATABASE, encode_summary(content))


def _shifted(model: SummaryContent, shift: int, files: FileSet) -> SummaryContent:
    def later(runs: RunStatistics) -> RunStatistics:
        return runs._replace(first=runs.first + shift, last=runs.last + shift)

    first, last = model.first + shift, model.last + shift
    return replace(
        model,
        first=first,
        last=last,
        sources=[SourceFile.of(file) for file in files.between(first, last)],
        totals=later(model.totals),
        hours=None if model.hours is None else later(model.hours),
    )
