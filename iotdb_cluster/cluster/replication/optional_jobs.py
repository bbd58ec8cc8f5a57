"""Keeps optional background jobs from taking a node down (docs/internals/storage.md, "Optional jobs")."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from threading import Lock

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.replication.unfinished_jobs import (
    UnfinishedJob,
    load_unfinished_jobs,
    save_unfinished_jobs,
)
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.parquet.failed_jobs import FailedJob, FailedJobs
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.system.machine_memory import Memory
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.status.report import FailureCause

log = structlog.get_logger()

OPTIONAL_WORK = (Work.FOLDS, Work.ORDERING, Work.SUMMARIES)

SUSPICIOUS_DEATHS = 2
"""A job is paused once the node has died this many times while running it.

One death says nothing about a job, because a power cut can hit any job.
"""

MEMORY_CHECK_MS = 50
"""The shortest interval between two readings of the machine's free memory.

A job asks after each row group whether it must stop, and reading the memory that often would slow it down.
"""


class OptionalJobs:
    """Stops and pauses one kind of optional background job, such as writing summaries, in all groups of a node.

    A job is stopped if memory is short, and then paused. It is also paused if the node has repeatedly died while
    running it. One thread runs these jobs, one at a time, each within `attempt`. Any thread may use the other methods.

    The pauses last as long as those of failed jobs, but the store does not know of them. So they do not hold up
    necessary work on the same files, such as a split for a move or a rewrite on a full disk.
    """

    def __init__(self, work: Work, disk: Disk, clock: Clock, read_memory: Callable[[], Memory]) -> None:
        self._work = work
        self._disk = disk
        self._path = f"unfinished-{work}"
        self._clock = clock
        self._read_memory = read_memory
        self._lock = Lock()
        self._failures: dict[GroupId, FailedJobs] = {}
        self._unfinished: list[UnfinishedJob] = []
        """The jobs during which the node died in earlier runs, and that have not been completed since."""
        self._is_running = False
        self._gives_way = False
        """True once the running job has been told to stop for lack of memory."""
        self._is_node_stopping = False
        self._was_memory_short = False
        self._check_memory_at_ms = 0

    def open(self, has_file: Callable[[GroupId, str], bool]) -> None:
        """Load the records of unfinished jobs, and pause the jobs during which the node keeps dying.

        The pauses count from this start of the node. The record of a job whose input files are all gone is removed
        here, because that job is never repeated, so nothing else would remove it.
        """
        recorded = load_unfinished_jobs(self._disk, self._path)
        self._unfinished = [job for job in recorded if any(has_file(job.group, path) for path in job.inputs)]
        if self._unfinished != recorded:
            save_unfinished_jobs(self._disk, self._path, self._unfinished)
        for job in self._unfinished:
            if job.deaths >= SUSPICIOUS_DEATHS:
                self._pause(job.group, job.inputs, FailureCause.DEATHS, least_attempts=job.deaths)

    def stop(self) -> None:
        """Tell the running job to end, and allow no other, because the node is stopping.

        Otherwise a planned stop would count as a crash during the job.
        """
        self._is_node_stopping = True

    # -- before a job

    def paused(self, group: GroupId) -> dict[str, FailedJob]:
        """Return the paused jobs of a group, by the path of each input file. No job may use these files now."""
        failures = self._failures.get(group)
        if not failures:
            return {}
        with self._lock:
            failures.advance(self._clock.now_ms())
        return {path: job for path, job in failures.by_input.items() if job.is_paused}

    def must_wait(self) -> bool:
        """Return True if no job of this kind should begin, because the node is stopping or memory is still short.

        Once one job was paused for lack of memory, `status` shows the problem. Starting other jobs meanwhile is
        pointless, because they would be stopped, too.
        """
        jobs = (job for group in list(self._failures) for job in self.paused(group).values())
        has_given_way = any(job.reason == FailureCause.MEMORY for job in jobs)
        return self._is_node_stopping or (has_given_way and self._is_memory_short())

    # -- during a job

    @contextmanager
    def attempt(self, group: GroupId, files: Iterable[DataFile]) -> Iterator[None]:
        """Return a context manager that keeps a record on disk of a job with these input files while the job runs.

        Any exception but a `RequestError` stops the node, and counts as a death during the job.
        """
        inputs = frozenset(file.directory_path for file in files)
        deaths = max([job.deaths for job in self._unfinished if job.is_continued_by(group, inputs)], default=0)
        others = [job for job in self._unfinished if not job.is_continued_by(group, inputs)]
        save_unfinished_jobs(self._disk, self._path, [*others, UnfinishedJob(group, inputs, deaths + 1)])
        self._gives_way = False
        self._is_running = True
        try:
            yield
        except RequestError:
            self._end_attempt(group, inputs, others)
            raise
        self._end_attempt(group, inputs, others)

    def must_stop(self) -> bool:
        """Return True if the running job must end without an effect, because memory is short or the node stops.

        Only a job within `attempt` is ever told so.
        """
        if not self._is_running:
            return False
        self._gives_way = self._gives_way or self._is_memory_short()
        return self._gives_way or self._is_node_stopping

    def _end_attempt(self, group: GroupId, inputs: frozenset[str], others: list[UnfinishedJob]) -> None:
        """Update the records after a job has ended, and pause the job if it was stopped for lack of memory.

        A job that was stopped has not shown that it is harmless, so the times that the node died during it still
        count.
        """
        self._is_running = False
        if self._gives_way:
            self._pause(group, inputs, FailureCause.MEMORY)
        elif not self._is_node_stopping:
            self._unfinished = others
            with self._lock:
                self._failures.get(group, FailedJobs()).forget(inputs)
        save_unfinished_jobs(self._disk, self._path, self._unfinished)

    def _pause(self, group: GroupId, inputs: frozenset[str], cause: FailureCause, least_attempts: int = 1) -> None:
        with self._lock:
            failures = self._failures.setdefault(group, FailedJobs())
            failures.note(inputs, cause, least_attempts)
            failures.advance(self._clock.now_ms())
        log.warning("job_paused", work=str(self._work), cause=str(cause), group=group, files=sorted(inputs))

    def _is_memory_short(self) -> bool:
        now_ms = self._clock.now_ms()
        if now_ms >= self._check_memory_at_ms:
            self._check_memory_at_ms = now_ms + MEMORY_CHECK_MS
            self._was_memory_short = self._read_memory().spare_mb < 0
        return self._was_memory_short
