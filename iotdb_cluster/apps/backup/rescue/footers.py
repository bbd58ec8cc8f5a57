"""Rebuilds a store's lost schema from the footers of its data files, which name devices, measurements and types."""

from collections.abc import Iterator
from dataclasses import replace

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.storage.timeseries.jobs.file_rows import first_visible_series
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, DeletionList, leaves_times
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.file_layout import shares_of_file
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import hiding_in
from iotdb_cluster.storage.timeseries.schema.file import frozen_schema, write_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import can_widen, former_types, widened_to
from iotdb_cluster.types.write_rules import CURRENT_WRITES


def with_series_of_files(disk: Disk, directory: str, manifest: Manifest, tree: SchemaTree) -> Manifest:
    """Add the series that have points in the manifest's files to `tree`, and write `tree` as the new schema file.

    Returns the updated manifest. A series has one type, so the type in its newest file counts. Points of another type
    belonged to an earlier series of that path, and get a deletion, unless the series was widened. For a series that
    `tree` lacked, two types of which one is wider count as a widening.
    """
    known_deletions = DeletionList(manifest.deletions)
    opened = OpenedFiles(disk, directory, 0, FileHealth())
    of_other_types: dict[str, Deletion] = {}
    added: set[str] = set()
    for database in manifest.databases:
        if database.path not in tree.databases:
            tree.add_database(database.path)
        for file in reversed(database.files):
            index = load_index(disk, directory, file)
            for device, name, data_type in series_in(index):
                path = series_path(device, name)
                series = tree.measurement(device, name)
                if has_had_type(series, data_type):
                    continue
                if is_hidden(opened, (file, index), known_deletions, device, (name, data_type)):
                    continue
                if series is None:
                    tree.add_series(database.path, device, (CURRENT_WRITES.new_series(name, data_type),))
                    added.add(path)
                elif path in added and (widened := _with_both_types(series, data_type)) is not None:
                    tree.replace_series(device, widened)
                elif path not in of_other_types or of_other_types[path].number <= file.clean:
                    buckets = frozenset({bucket_of(device)})
                    of_other_types[path] = Deletion(file.clean + 1, path, GREATEST_TIME, buckets=buckets)
    return replace(
        manifest,
        deletions=tuple(sorted([*manifest.deletions, *of_other_types.values()], key=lambda each: each.number)),
        schema=write_schema(disk, directory, manifest.next_file, frozen_schema(tree)),
        next_file=manifest.next_file + 1,
        next_created=tree.next_created,
    )


def has_had_type(series: Measurement | None, data_type: DataType) -> bool:
    return series is not None and data_type in (series.data_type, *former_types(series.data_type, series.props))


def is_hidden(opened: OpenedFiles, source: Indexed, deletions: DeletionList, device: str, key: ColumnKey) -> bool:
    """Tell whether deletions hide all points that a device has in one column of a data file.

    Such points do not show that the series still exists, or which type it has.
    """
    file, _ = source
    hiding = hiding_in(file, deletions.for_series(series_path(device, key[0])))
    if not hiding:
        return False
    if not leaves_times(hiding, file.clean, file.min_time, file.max_time):
        return True
    return first_visible_series(opened, source, hiding, frozenset({device}), frozenset({key})) is None


def _with_both_types(series: Measurement, older: DataType) -> Measurement | None:
    """Return the series as widened from the narrower to the wider of two types: its own type and `older`.

    Returns None if neither type widens to the other. Either type may be the wider one, because a compaction may have
    converted only the older files of the series.
    """
    if can_widen(older, series.data_type):
        return widened_to(replace(series, data_type=older), series.data_type)
    return widened_to(series, older) if can_widen(series.data_type, older) else None


def series_in(index: FileIndex) -> Iterator[tuple[str, str, DataType]]:
    for share in shares_of_file(index):
        columns = sorted(share.columns)
        for device in sorted(share.devices):
            yield from ((device, name, data_type) for name, data_type in columns)
