"""Flushing, and the common parts of all background jobs.

The runtime's thread begins and finishes a job; any thread may run it. A job reads values that no longer change, and
writes new files. It takes effect when its manifest is durable. If the node crashes before, a start removes the files.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from iotdb_cluster.errors import Corruption, RequestError
from iotdb_cluster.storage.columns.blocks import DeviceRows, MergedOrder
from iotdb_cluster.storage.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.leftovers import EmptyDirectories
from iotdb_cluster.storage.timeseries.jobs.partitions import Partitions, load_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, concerns, without_deleted
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryTable
from iotdb_cluster.storage.timeseries.parquet.catalog_health import CatalogHealth
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.file_layout import (
    joined_by_kind,
    layout_of_blocks,
    select_for_file,
    split_layout,
)
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest, save_manifest
from iotdb_cluster.storage.timeseries.parquet.merging import rows_within
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan, row_groups, write_data_file
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import checked
from iotdb_cluster.storage.timeseries.schema.file import (
    Change,
    SchemaMark,
    append_changes,
    encode_changes,
    frozen_schema,
    load_schema,
    write_schema,
)
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.disk import Disk


@dataclass(frozen=True, slots=True)
class StoreDirectory:
    """The directory of a store, as its jobs use it."""

    disk: Disk
    directory: str
    settings: StoreSettings
    health: FileHealth = field(default_factory=FileHealth)
    splits: Mapping[str, BucketSplit] = field(default_factory=dict)
    """For the databases of which some buckets are about to move."""
    catalog: CatalogHealth = field(default_factory=CatalogHealth)
    empty_directories: EmptyDirectories = field(default_factory=EmptyDirectories)

    def plan(self, path: str, number: int, version: int, base: Manifest, signature: Signature) -> FilePlan:
        """A new file of a database. It will be written without the points that `base` has deleted."""
        group, covered = self.directory.rpartition("/")[2], base.covered
        return FilePlan(
            directory=self.directory,
            database=path,
            name=file_name(number),
            version=version,
            clean=base.next_deletion - 1,
            signature=signature,
            precision=self.settings.precision,
            # Files with equal rows must differ by their version, because moves and backups name them by their digest.
            origin={"group": group, "covered_term": covered.term, "covered_index": covered.index, "version": version},
            format=self.settings.format,
            thresholds=self.settings,
        )


class Job:
    """A background job of a store. Call `run` once, in any thread, then `finish` in the runtime's thread.

    `on_end` allows the next job. It is not called after a fault: the node is about to stop, and the data of the job
    must not count as written.
    """

    def __init__(self, on_finish: Callable[[], None], on_end: Callable[[], None]) -> None:
        self._on_finish = on_finish
        self._on_end = on_end
        self._error: BaseException | None = None
        self._done = False

    def run(self) -> None:
        """Do the work and make it durable. Raise the error that stops it, usually `StorageFailure`."""
        try:
            self._work()
            self._done = True
        except BaseException as error:
            self._error = error
            raise

    def finish(self) -> None:
        """Give the result to the store, or raise the error of `run`."""
        if self._error is not None:
            if isinstance(self._error, RequestError):
                self._on_end()
            raise self._error
        assert self._done, "`run` must end before `finish`"
        self._on_finish()
        self._on_end()

    def _work(self) -> None:
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class DatabaseToFlush:
    """A database when the flush began. `memory` no longer changes."""

    path: str
    files: tuple[Indexed, ...]
    memory: MemoryTable
    bare_content: DatabaseContent


@dataclass(slots=True)
class FlushTask:
    """Input and result of a flush. `base` is the new manifest without its files and the schema changes.

    `files` holds the files of each database after the flush.
    """

    base: Manifest
    databases: tuple[DatabaseToFlush, ...]
    schema_changes: Iterable[Change]
    version: int
    widened: WidenedSeries
    repaired: tuple[Corruption, ...] = ()
    """The damage of the catalog that this flush ends. `base` then has no schema, and the changes create all of it."""
    files: dict[str, tuple[Indexed, ...]] = field(default_factory=dict)
    manifest: Manifest | None = None

    def forget_memory(self) -> None:
        """Free the flushed points block by block. Freeing all at once would block the other threads for long."""
        for database in self.databases:
            while database.memory.blocks:
                database.memory.blocks.pop()


class FlushJob(Job):
    """Writes the frozen memory tables to files, then the manifest that covers everything up to an entry.

    It also finds out how much of the older files is deleted. The manifest no longer names those without points.
    """

    def __init__(
        self, place: StoreDirectory, task: FlushTask, on_finish: Callable[[], None], on_end: Callable[[], None]
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._next_file = task.base.next_file

    def _work(self) -> None:
        task, clean = self._task, self._task.base.next_deletion - 1
        contents: list[DatabaseContent] = []
        for database in task.databases:
            deletions = [each for each in task.base.deletions if concerns(each, database.path)]
            old = [found for each in database.files if (found := checked(each, deletions, clean)) is not None]
            files = task.files[database.path] = (*old, *(self._write(database) if database.memory else ()))
            contents.append(replace(database.bare_content, files=tuple(file for file, _ in files)))
        changes = list(task.schema_changes)
        schema, self._next_file = save_changes(self._place, task.base.schema, changes, self._next_file)
        manifest = replace(
            task.base,
            databases=tuple(contents),
            deletions=needed_deletions(task.base.deletions, contents),
            next_file=self._next_file,
            schema=schema,
        )
        save_manifest(self._place.disk, self._place.directory, manifest)
        task.manifest = manifest
        self._place.empty_directories.remove(self._place.disk, self._place.directory, manifest)

    def _write(self, database: DatabaseToFlush) -> Iterator[Indexed]:
        blocks = [without_deleted(rows, clean, self._task.base.deletions) for rows, clean in database.memory.parts()]
        by_kind = joined_by_kind([self._task.widened.convert(rows) for rows in blocks if len(rows)])
        for parts in _by_partition(by_kind, database.files, self._place.settings):
            files = layout_of_blocks(parts, self._place.settings.kind_cells)
            split = self._place.splits.get(database.path)
            for signature, devices in split_layout(files, [part.devices for part in parts], split):
                own = parts if devices is None else select_for_file(parts, signature, devices)
                yield from self._write_file(database.path, signature, own)

    def _write_file(self, path: str, signature: Signature, parts: Sequence[DeviceRows]) -> Iterator[Indexed]:
        plan = self._place.plan(path, self._next_file, self._task.version, self._task.base, signature)
        self._next_file += 1
        order = MergedOrder(parts)
        row_target = self._place.settings.rows_per_row_group_with(len(signature))

        def rows() -> Iterator[DeviceRows]:
            for low, high in row_groups(order.ends, row_target):
                yield order.rows(low, high, signature)

        found = write_data_file(self._place.disk, plan, rows)
        if found is not None:
            yield found


def _by_partition(
    blocks: Sequence[DeviceRows], files: Iterable[Indexed], settings: StoreSettings
) -> Iterator[list[DeviceRows]]:
    """The rows of blocks, for each partition that has some."""
    # For small blocks, `argmin` and `argmax` take a third of the time of `min` and `max`.
    loads = [
        (rows.times.item(rows.times.argmin()), rows.times.item(rows.times.argmax()), rows.points) for rows in blocks
    ]
    partitions = Partitions([*map(load_of, files), *loads], settings)
    found: dict[int, list[DeviceRows]] = {}
    for rows, (first, last, _) in zip(blocks, loads, strict=True):
        numbers = partitions.numbers(first, last)
        for number in numbers:
            if len(part := rows if len(numbers) == 1 else rows_within(rows, partitions.span(number))):
                found.setdefault(number, []).append(part)
    return (found.pop(number) for number in sorted(found))


def save_changes(
    place: StoreDirectory, mark: SchemaMark | None, changes: Sequence[Change], next_file: int
) -> tuple[SchemaMark | None, int]:
    """Append changes to the schema file, and rewrite it if it has grown much. Also return the next file number."""
    if not changes:
        return mark, next_file
    if mark is None:
        return write_schema(place.disk, place.directory, next_file, changes), next_file + 1
    try:
        appended = append_changes(place.disk, place.directory, mark, changes)
        # The estimate of a flush leaves this copy out, because it can wait for room.
        if not appended.wants_rewrite or place.disk.free_bytes() < 2 * appended.size:
            return appended, next_file
        tree = load_schema(place.disk, place.directory, appended)
    except Corruption as damage:
        # The node must not stop, because only its memory has the schema now. The next flush writes all of it. Until
        # then, the mark includes the changes, so that no start accepts a file without them.
        place.catalog.note_damage(damage)
        return mark.after(encode_changes(changes)), next_file
    return write_schema(place.disk, place.directory, next_file, frozen_schema(tree)), next_file + 1


def file_name(number: int) -> str:
    """The name of a data file. No number is used twice in a group's directory."""
    return f"{number:010d}.parquet"


def needed_deletions(deletions: Iterable[Deletion], databases: Sequence[DatabaseContent]) -> tuple[Deletion, ...]:
    """The deletions that still affect one of the files."""
    return tuple(
        deletion
        for deletion in deletions
        if any(
            concerns(deletion, database.path)
            for database in databases
            if any(deletion.hides_in(file.clean, file.min_time, file.max_time) for file in database.files)
        )
    )
