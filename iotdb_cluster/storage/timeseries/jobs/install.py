"""Switches a store to the content of a snapshot. The files that it keeps stay where they are."""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.job import Job, StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_facts import NO_DELETED_ROWS
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, verify_footer
from iotdb_cluster.storage.timeseries.parquet.usable import check_footer
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import DatabaseDeletions, hiding_in, surveyed, uncounted
from iotdb_cluster.storage.timeseries.schema.file import load_schema, whole_schema, write_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree


@dataclass(slots=True)
class InstallTask:
    """The input and result of replacing a store's content by the snapshot `received`.

    `staged` maps the `directory_path` of each fetched file to its path here. The other files of `received` are among
    those of `base`, the store's present catalog.
    """

    received: Manifest
    staged: Mapping[str, str]
    base: Catalog
    next_deletion: int
    """The first deletion number that the store has not used.

    Caches identify deletions by their numbers, so the snapshot's deletions must not reuse a lower one.
    """
    ended_moves: tuple[int, ...]
    schema: SchemaTree | None = None
    catalog: Catalog | None = None


class InstallJob(Job):
    """Installs a snapshot: moves the fetched (*staged*) files into place, and saves a catalog that lists them.

    The catalog also lists the *kept* files, which both the store and the snapshot have.

    That one write switches files, schema, deletions and the covered entry together. A crash before it leaves the old
    content whole.

    The caller must have synced the staged files and compared them with their checksums. Reading all of them again would
    take minutes, in which the group lacks this member. If a staged file is missing, if its footer fails its checksum,
    or if the store no longer has a kept file, the job raises `MalformedInput` before it moves a file, and the store
    does not change.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: InstallTask,
        access: FileAccess,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._access = access
        self._next_file = max(task.base.root.next_file, task.received.next_file)
        self._latest: deque[Indexed] = deque(maxlen=place.settings.start_files)

    def _work(self) -> None:
        task, disk, directory = self._task, self._place.disk, self._place.directory
        own = {file.directory_path: file for file in task.base.files}
        for file in task.received.files:
            self._check(file, own)
        received = _with_deletions_from(task.next_deletion, task.received)
        file_sets = {database.path: self._file_set(database, received, own) for database in received.databases}
        series = {database.path: database.runs for database in received.databases}
        schema = write_schema(disk, directory, self._next_file, whole_schema(series))
        root = replace(
            received,
            databases=tuple(replace(database, runs=(), files=()) for database in received.databases),
            next_file=self._next_file + 1,
            next_version=max(received.next_version, task.base.root.next_version),
            ended_moves=task.ended_moves,
            schema=schema,
        )
        task.schema = load_schema(disk, directory, schema)
        task.catalog = save_catalog(disk, directory, Catalog(root, file_sets))
        for file, index in self._latest:
            self._access.keep_index(file, index)

    def _check(self, file: DataFile, own: Mapping[str, DataFile]) -> None:
        """Raise `MalformedInput` unless a file of the snapshot is staged with an intact footer, or is already here."""
        path = self._task.staged.get(file.directory_path)
        if path is None:
            kept = own.get(file.directory_path)
            # A kept file may be damaged. Its range must not hold up the others, and a repair replaces it later.
            if kept is None or kept.digest != file.digest:
                raise MalformedInput(f"the file {file.directory_path} of the snapshot was not staged, and is not here")
        elif not self._place.disk.exists(path):
            raise MalformedInput(f"the file {file.directory_path} of the snapshot was not staged")
        else:
            try:
                verify_footer(self._place.disk, path, file)
            except Corruption as error:
                raise MalformedInput(f"a file of the snapshot is damaged: {error}") from error

    def _file_set(self, database: DatabaseContent, received: Manifest, own: Mapping[str, DataFile]) -> FileSet:
        """Move the fetched files of a database into place, and return them with the files that were already here.

        The files that were here stay in their partitions. Otherwise compaction would look at the whole history
        again.
        """
        known = DatabaseDeletions.of(received, database.path)
        kept: list[DataFile] = []
        fetched: list[DataFile] = []
        for file in database.files:
            if file.directory_path in self._task.staged:
                fetched.append(self._moved_in(file, known))
            else:
                kept.append(_with_facts_of(own[file.directory_path], file, known.deletions))
        if not kept:
            return FileSet.of(fetched, self._place.settings)
        before = self._task.base.file_sets[database.path]
        to_survey = [file for file in kept if not file.is_surveyed]
        return before.replaced(before, kept, None).replaced(to_survey, [*to_survey, *fetched])

    def _moved_in(self, file: DataFile, known: DatabaseDeletions) -> DataFile:
        disk, directory = self._place.disk, self._place.directory
        # The sender's name may belong to another file here.
        here = replace(file, name=file_name(self._next_file), facts=None)
        self._next_file += 1
        disk.rename(self._task.staged[file.directory_path], f"{directory}/{here.directory_path}")
        try:
            index = check_footer(disk, directory, here)
        except Corruption as error:
            raise MalformedInput(f"a file of the snapshot is not a data file: {error}") from error
        self._latest.append((here, index))
        return surveyed(here, index, known)


def _with_facts_of(own: DataFile, file: DataFile, deletions: Sequence[Deletion]) -> DataFile:
    """Return the snapshot's entry `file` with the `FileFacts` of `own`, the store's entry for the same file.

    The count of deleted rows is not taken over, because the snapshot may have other deletions. If one of them affects
    the file, a background job counts its rows again.
    """
    file = replace(file, facts=None if own.facts is None else replace(own.facts, deleted=NO_DELETED_ROWS))
    return uncounted(file) if hiding_in(file, deletions) else file


def _with_deletions_from(first_number: int, manifest: Manifest) -> Manifest:
    """The same content, with deletions whose numbers begin at `first_number` instead of 1."""
    shift = first_number - 1
    databases = [
        replace(database, files=tuple(file.with_clean(file.clean + shift) for file in database.files))
        for database in manifest.databases
    ]
    deletions = [replace(deletion, number=deletion.number + shift) for deletion in manifest.deletions]
    return replace(
        manifest, databases=tuple(databases), deletions=tuple(deletions), next_deletion=manifest.next_deletion + shift
    )
