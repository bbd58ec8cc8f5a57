"""What this process knows of the state of the data files on its disk."""

from dataclasses import dataclass, field

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.failed_jobs import FailedJobs


@dataclass(frozen=True, slots=True)
class FileHealth:
    """The unchecked and the damaged files of one directory, by their paths in it. Any thread may use it."""

    unchecked: set[str] = field(default_factory=set)
    """Files from before the start whose checksums were not compared since."""
    damaged: dict[str, Corruption] = field(default_factory=dict)
    invalid: set[str] = field(default_factory=set)
    """The damaged files whose bytes match their checksums. They were written wrongly, so the disk is not to blame."""
    failed_jobs: FailedJobs = field(default_factory=FailedJobs)

    @property
    def unusable(self) -> frozenset[str]:
        """The files that compaction must not rewrite now, because they are damaged, or paused after a failed job."""
        return self.failed_jobs.paused.union(self.damaged.copy())
