"""Runs *surveys*, which read the indexes of some files in the background, so that the event loop does not have to.

A survey computes the `FileFacts` of files from before format 9, counts the deleted rows of old files, and loads the
indexes that the choice of a compaction needs.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.jobs.job import Job, StoreDirectory
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.read.deleted_rows import DatabaseDeletions, surveyed

SURVEY_FILES = 64
"""The most files whose `FileFacts` one survey computes. A flush may have to wait for the survey."""


@dataclass(frozen=True, slots=True)
class IndexSurvey:
    """A request to load the indexes of some files of a database, which the choice of a compaction needs.

    Without files, the choice only needs to continue in a later iteration of the event loop.
    """

    database: str
    files: tuple[DataFile, ...] = ()


@dataclass(slots=True)
class SurveyTask:
    """The input and result of a job that reads file indexes.

    `files` are all files of the database. The job replaces them by a set with completed `FileFacts`.
    """

    base: Catalog
    survey: IndexSurvey
    files: FileSet
    may_save: bool
    """True if the job may save the catalog. Otherwise, the next job that writes it saves the new `FileFacts`."""
    indexes: dict[str, FileIndex] = field(default_factory=dict)
    catalog: Catalog | None = None


class SurveyJob(Job):
    """Loads the indexes of some files, and completes their `FileFacts`, such as the count of deleted rows.

    Like a compaction, it knows only the deletions of the catalog. If a file is damaged, it records that and continues.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: SurveyTask,
        index_of: Callable[[DataFile], FileIndex],
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._index_of = index_of

    def _work(self) -> None:
        task, root = self._task, self._task.base.root
        for file in task.survey.files:
            with suppress(FileDamaged):
                task.indexes[file.directory_path] = self._index_of(file)
        old = [file for file in task.survey.files if not file.is_surveyed and file.directory_path in task.indexes]
        if not old:
            return
        known = DatabaseDeletions.of(root, task.survey.database)
        new = [surveyed(file, task.indexes[file.directory_path], known) for file in old]
        task.files = task.files.replaced(old, new, None)
        if task.may_save:
            catalog = task.base.with_files(task.survey.database, task.files)
            catalog = replace(catalog, root=replace(root, format=self._place.settings.format))
            task.catalog = save_catalog(self._place.disk, self._place.directory, catalog)
