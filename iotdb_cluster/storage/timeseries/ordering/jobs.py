"""The two jobs that rewrite a time range (a *span*) into *tiles*, the data files that are sorted by series.

A long job writes the tiles beside other jobs, and a short one switches the catalog to them.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby

from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob, CompactionTask, save_compaction
from iotdb_cluster.storage.timeseries.jobs.file_rows import row_group_reader
from iotdb_cluster.storage.timeseries.jobs.folds import span_of
from iotdb_cluster.storage.timeseries.jobs.job import Job, StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.jobs.proof import FileChecksums, OnProved
from iotdb_cluster.storage.timeseries.ordering.layout import TileShape, groups_per_device, tile_shapes
from iotdb_cluster.storage.timeseries.ordering.loads import device_loads, time_slices
from iotdb_cluster.storage.timeseries.ordering.tile_rows import TileRows
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import load_of
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.parquet.writer import TEMPORARY_SUFFIX, write_data_file
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import Span


@dataclass(slots=True)
class OrderingTask(CompactionTask):
    """The input and result of rewriting one time range sorted by series.

    `proved` is None until all new files are durable, and have been read back and compared with the inputs.
    """

    attempt: int = 0
    """A number in the temporary file names. It avoids those of an earlier job, whose files may not be removed yet."""
    proved: Sequence[Indexed] | None = None
    checksums: FileChecksums = field(default_factory=dict)


class OrderingJob(CompactionJob):
    """Writes and verifies the tiles (files sorted by series) of a time range, or splits a file that crosses its border.

    Unlike other compactions, it writes no catalog and uses up no file numbers, so flushes can run at the same time.

    Its files have temporary names. A start removes them, and no rescue takes them for data files.
    """

    _task: OrderingTask

    def _name_of(self, number: int) -> str:
        return f"ordered-{self._task.attempt}-{number}{TEMPORARY_SUFFIX}"

    def _save(self, written: Sequence[Indexed], checksums: FileChecksums) -> None:
        self._task.checksums = checksums
        self._task.proved = written

    def _write_all(self) -> list[Indexed]:
        if not self._task.choice.makes_tiles:
            return super()._write_all()
        shapes = list(self._shapes())
        source = TileRows(
            self._inputs,
            self._root.deletions,
            self._task.widened,
            self._place.settings,
            self._opened_files,
            lambda: self._check_stop(0),
        )
        written: list[Indexed | None] = []
        for place, shape in enumerate(shapes):
            source.prepare(shapes[place:])
            largest = max(shape.loads, key=lambda load: load.cells)
            for span in time_slices(self._inputs, largest.device, shape.slices):
                written.append(self._write_tile(source, shape, span))
        return [each for each in written if each is not None]

    def _shapes(self) -> Iterator[TileShape]:
        settings = self._place.settings
        loads = device_loads(self._inputs, self._count_points, settings)
        span_points = sum([load.points for load in loads.values()])
        group_count = self._groups_per_device()
        borders = self._first_devices_of_other_tiles()
        for signature, devices in self._outputs():
            ascending = sorted(loads if devices is None else devices)
            for _, run in groupby(ascending, lambda device: bisect_right(borders, device)):
                yield from tile_shapes(signature, [loads[device] for device in run], span_points, settings, group_count)

    def _groups_per_device(self) -> int:
        """Return into how many row groups the rows of a device with few rows are cut; see `groups_per_device`.

        All files of the time range count, not only the inputs. So a tile that takes in late points keeps its short row
        groups.
        """
        near = self._task.files.between(*span_of(self._task.choice.files))
        first, last = span_of(near)
        return groups_per_device(sum([load_of(file).cells for file in near]), last - first + 1, self._place.settings)

    def _first_devices_of_other_tiles(self) -> list[str]:
        """Return the first device of each tile (file sorted by series) in this time range that the job leaves alone.

        They are in ascending order, without those that lie in the device range of an input tile. No new tile may reach
        across one of the returned devices.

        Late points may touch tiles that are far apart, and a new range of series should not include the tiles between
        them.
        """
        inputs = self._task.choice.files
        own = [file.series for file in inputs if file.is_tile and file.series is not None]
        near = self._task.files.between(*span_of(inputs))
        devices = {file.series.first_device for file in near if file.is_tile and file.series is not None}
        return sorted(device for device in devices if not any(series.meets([device], None) for series in own))

    def _count_points(self, source: Indexed, row_group: int) -> int:
        self._check_stop(0)
        return row_group_reader(self._opened_files(), source, None)(row_group).points

    def _write_tile(self, source: TileRows, shape: TileShape, span: Span) -> Indexed | None:
        # A band keeps the length of its row groups, which depends on the other bands of its device.
        devices = shape.devices
        earlier = [index for file, index in self._inputs if file.is_tile and devices == set(index.devices)]
        group_rows = min([shape.group_rows, *[max(index.row_groups) for index in earlier if len(index.row_groups) > 1]])
        plan = self._next_plan(shape.signature, is_tile=True)
        shape = shape._replace(group_rows=group_rows)
        plan = replace(plan, is_sparse=source.suits_sparse_form(shape, span))
        return write_data_file(self._place.disk, plan, lambda: source.row_groups(shape, span))


class SwitchJob(Job):
    """Renames the files of an `OrderingJob`, and saves a catalog that lists them instead of its inputs.

    `base` and `files` of the task are the store's present ones. The new files keep the `clean` (the number of the last
    applied deletion) from when they were written, so later deletions hide the same points as in the inputs.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: OrderingTask,
        access: FileAccess,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
        on_proved: OnProved,
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._access = access
        self._on_proved = on_proved

    def _work(self) -> None:
        task, directory = self._task, self._place.directory
        assert task.proved is not None
        next_file = task.base.root.next_file
        written: list[Indexed] = []
        checksums: dict[DataFile, Checksum] = {}
        for file, index in task.proved:
            named = replace(file, name=file_name(next_file))
            next_file += 1
            self._place.disk.rename(f"{directory}/{file.directory_path}", f"{directory}/{named.directory_path}")
            written.append((named, index))
            checksums[named] = task.checksums[file]
        save_compaction(self._place, task, self._access, self._on_proved, written, checksums, next_file)
