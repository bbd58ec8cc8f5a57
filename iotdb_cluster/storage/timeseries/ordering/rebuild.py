"""Replaces a damaged data file with points from another replica (docs/internals/storage.md, "Rebuilding a file").

Replicas flush and compact at different moments, so the other replica may have no file with the same content. But the
catalog still has the time range of the damaged file, and its range of series unless the file is from before format 10.
The new files get all points that are visible on the other replica within these bounds. So they have the lost points,
and they agree with every other file of the store that has a visible point there.

A *tile* is a data file of history that is sorted by series. A *twin* is a tile of the other replica that should have
the same points as a damaged tile. With a twin, only the twin's series are written.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from iotdb_cluster.columns.widening import NONE_WIDENED
from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob, CompactionTask
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.proof import prove_selection
from iotdb_cluster.storage.timeseries.jobs.visible_files import Selection, VisibleFiles
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.ordering.layout import DeviceLoad, TileShape
from iotdb_cluster.storage.timeseries.ordering.tile_rows import TileRows
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog
from iotdb_cluster.storage.timeseries.parquet.manifest import OLDEST_FIRST, DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.parquet.writer import write_data_file
from iotdb_cluster.storage.timeseries.read.database import NO_FILES, Indexed
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import spans_without


class TwinDiffers(FileDamaged):
    """Another replica's tile (file sorted by series) has the times and series range of a damaged one, but other points.

    This can happen because replicas merge late points into their tiles at different moments.
    """


@dataclass(frozen=True, slots=True)
class Twin:
    """Another replica's tile (file sorted by series) that should store the same points as a damaged tile.

    Its index tells which series the damaged tile had.
    """

    digest: bytes
    checksum: Checksum | None
    """The checksum of the damaged tile's points, which the twin must match. Not needed if their digests are equal."""


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The damaged file, and the files of another replica from which it is rebuilt.

    `inputs` are all files of that replica that may share a point with `damaged`, and `deletions` are that replica's.

    `twin` names an input that should have the same points as `damaged`. Only its series are written then. Other tiles
    (files sorted by series) may be missing from `inputs`, because tiles share no point.
    """

    damaged: DataFile
    inputs: tuple[DataFile, ...]
    deletions: tuple[Deletion, ...]
    twin: Twin | None = None


def may_share_points(file: DataFile, other: DataFile) -> bool:
    """Tell whether the time ranges and the ranges of series of two files overlap.

    A file without a recorded range of series counts as having all series.
    """
    if file.max_time < other.min_time or other.max_time < file.min_time:
        return False
    ours, theirs = file.series, other.series
    if ours is None or theirs is None:
        return True
    has_devices = ours.first_device <= theirs.last_device and theirs.first_device <= ours.last_device
    has_names = ours.first_measurement <= theirs.last_measurement and theirs.first_measurement <= ours.last_measurement
    return has_devices and has_names


def rebuilt(
    place: StoreDirectory,
    group: int,
    manifest: Manifest,
    rebuild: Rebuild,
    check_stop: Callable[[], None] = lambda: None,
) -> tuple[Manifest, list[DataFile]]:
    """Write the files that replace a damaged one, and return the changed manifest and the new files.

    `manifest` must list the series of its databases itself, instead of naming a schema file.

    The verified inputs are in `place`, and so are the new files.
    Raise `JobFailed`, `TwinDiffers`, or what `check_stop` raises.
    """
    (database,) = [each for each in manifest.databases if each.path == rebuild.damaged.database]
    written = _RebuildJob(place, manifest, database, rebuild, check_stop).write(group) if rebuild.inputs else []
    new = [file.with_clean(manifest.next_deletion - 1) for file, _ in written]
    kept = [file for file in database.files if file.digest != rebuild.damaged.digest]
    mended = replace(database, files=tuple(sorted([*kept, *new], key=OLDEST_FIRST)))
    databases = tuple(mended if each is database else each for each in manifest.databases)
    file_format = max(manifest.format, place.settings.format)
    return replace(manifest, databases=databases, next_version=manifest.next_version + 1, format=file_format), new


class _RebuildJob(CompactionJob):
    """Writes the replacement for a damaged file, as a compaction of some series and times of another replica's files.

    No store runs this job, so it has no callbacks. The new files may repeat points of other files. So, like late
    points, they get a version of their own, and do not count as tiles (files sorted by series).
    """

    def __init__(
        self,
        place: StoreDirectory,
        manifest: Manifest,
        database: DatabaseContent,
        rebuild: Rebuild,
        check_stop: Callable[[], None],
    ) -> None:
        choice = Choice(database.path, tuple(sorted(rebuild.inputs, key=OLDEST_FIRST)))
        task = CompactionTask(Catalog(_root_for(manifest, rebuild), {}), NO_FILES, choice, database.widened)
        access = FileAccess(OpenedFiles(place.disk, place.directory, 0, place.health), ReadCache(0), ReadCache(0))
        super().__init__(place, task, access, _ignore, _ignore, _ignore, _ignore, should_stop=lambda size: False)
        self._version = manifest.next_version
        self._database = database
        self._damaged = rebuild.damaged
        self._twin = rebuild.twin
        self._check = check_stop

    def write(self, group: int) -> Sequence[Indexed]:
        deletions, widened, settings = self._root.deletions, self._task.widened, self._place.settings
        self._inputs = [(file, self._access.index_of(file)) for file in self._task.choice.files]
        selection = self._selection()
        source = TileRows(self._inputs, deletions, widened, settings, self._opened_files, self._check)
        written: list[Indexed] = []
        for signature, devices in self._outputs():
            keys = tuple(key for key in signature if key[0] in selection.names)
            chosen = sorted(selection.devices if devices is None else selection.devices & devices)
            if keys and chosen:
                cells = self._damaged.rows * len(keys) / len(chosen)
                loads = [DeviceLoad(device, cells, cells) for device in chosen]
                shape = TileShape(keys, loads, settings.rows_per_row_group_with(len(keys)), slices=1)
                written += self._write_shape(source, shape, group)
        prove_selection(VisibleFiles(self._place, deletions, widened, self._check), self._inputs, selection, written)
        return written

    def _selection(self) -> Selection:
        if self._twin is not None:
            return self._series_of(self._twin)
        everything, series = Selection.all_of(self._inputs), self._damaged.series
        if series is None:
            return everything
        return Selection(
            frozenset(each for each in everything.devices if series.first_device <= each <= series.last_device),
            frozenset(each for each in everything.names if series.first_measurement <= each <= series.last_measurement),
        )

    def _series_of(self, twin: Twin) -> Selection:
        tile = [(file, index) for file, index in self._inputs if file.digest == twin.digest]
        stored = VisibleFiles(self._place, (), NONE_WIDENED, self._check)
        if twin.digest != self._damaged.digest and stored.checksum(tile) != twin.checksum:
            raise TwinDiffers(f"its tile with the bounds of {self._damaged.directory_path} has other points")
        return Selection.all_of(tile)

    def _write_shape(self, source: TileRows, shape: TileShape, group: int) -> list[Indexed]:
        source.prepare([shape])
        span = self._damaged.min_time, self._damaged.max_time
        rows = partial(source.row_groups, shape, span)
        plan = self._next_plan(shape.signature, is_tile=False)
        # After the loss of a catalog, the version in a footer counts only among the files of its group.
        plan = replace(
            plan, origin={**plan.origin, "group": str(group)}, is_sparse=source.suits_sparse_form(shape, span)
        )
        written = write_data_file(self._place.disk, plan, rows)
        return [] if written is None else [written]

    def _name_of(self, number: int) -> str:
        return f"rebuilt-{self._damaged.digest.hex()}-{self._root.covered.index}-{self._version}-{number}.parquet"

    def _schema(self) -> SchemaTree:
        schema = SchemaTree()
        schema.add_database(self._database.path)
        for run in self._database.runs:
            schema.add_run(self._database.path, run)
        return schema

    def _check_stop(self, next_bytes: int) -> None:
        self._check()


def _root_for(manifest: Manifest, rebuild: Rebuild) -> Manifest:
    """Return a manifest with the other replica's deletions, and with additional ones outside the damaged time range.

    These hide the unwanted points of the inputs from the job and from its proof alike.
    """
    damaged = rebuild.damaged
    last = max([*(file.clean for file in rebuild.inputs), *(deletion.number for deletion in rebuild.deletions)])
    other_times = enumerate(spans_without([(damaged.min_time, damaged.max_time)]), last + 1)
    cuts = [Deletion(number, damaged.database, until, since) for number, (since, until) in other_times]
    return Manifest(manifest.covered, deletions=(*rebuild.deletions, *cuts), next_deletion=last + len(cuts) + 1)


def _ignore(*arguments: object) -> None:
    pass
