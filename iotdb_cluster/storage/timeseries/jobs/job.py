"""The common parts of all background jobs.

A job is begun and finished in a turn of the node's runtime, and any thread may run it in between. A job reads values
that no longer change, and writes new files. It takes effect when its manifest is durable. If the node crashes before,
the next start removes the files.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.errors import JobFailed, RequestError
from iotdb_cluster.storage.timeseries.jobs.leftovers import EmptyDirectories
from iotdb_cluster.storage.timeseries.parquet.catalog_health import CatalogHealth
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.writer import TEMPORARY_SUFFIX, FilePlan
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
    """For each database that is about to move in part, the destinations of its buckets, which need separate files."""
    catalog: CatalogHealth = field(default_factory=CatalogHealth)
    empty_directories: EmptyDirectories = field(default_factory=EmptyDirectories)

    def plan(self, path: str, number: int, version: int, base: Manifest, signature: Signature) -> FilePlan:
        """Return the name, version and columns for a new file of the database `path`.

        It will be written without the points that `base` has deleted.
        """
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
            thresholds=self.settings,
        )

    def remove_planned(self, plans: Iterable[FilePlan]) -> None:
        """Remove the files of a job that has no effect, whether they are complete, begun or only planned."""
        for plan in plans:
            self.disk.remove(plan.path)
            self.disk.remove(plan.path + TEMPORARY_SUFFIX)


class Job:
    """A background job of a store. Call `run` once, in any thread, then `finish` in a turn.

    `on_end` allows the next job. It is not called if `run` raised anything but a `RequestError`: the node is about to
    stop, and the data of the job must not count as written. After `JobFailed`, `on_failure` is called instead of
    `on_finish`.
    """

    def __init__(
        self,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
        on_failure: Callable[[JobFailed], None] | None = None,
    ) -> None:
        self._on_failure = on_failure
        self._on_finish = on_finish
        self._on_end = on_end
        self._error: BaseException | None = None
        self._done = False
        self.optional_inputs: Sequence[DataFile] = ()
        """The inputs if this is a compaction that can be postponed; see `OptionalJobs`. Empty for other jobs."""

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
            if isinstance(self._error, JobFailed) and self._on_failure is not None:
                self._on_failure(self._error)
            if isinstance(self._error, RequestError):
                self._on_end()
            raise self._error
        assert self._done, "`run` must end before `finish`"
        self._on_finish()
        self._on_end()

    def _work(self) -> None:
        raise NotImplementedError


def file_name(number: int) -> str:
    """The name of a data file. A store uses a number again only if the job that took it had no effect."""
    return f"{number:010d}.parquet"
