"""Records which background jobs were running when the node died, so that the next start knows them.

A process that is killed can write nothing. So a job is recorded before it begins, and its record is removed when it has
ended. No stored data depends on this file. If it is lost or damaged, the node only begins anew to count how often it
has died during each job.
"""

import json
import zlib
from collections.abc import Sequence
from dataclasses import dataclass

import structlog

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()

_FILE_MAX_BYTES = 16 * MIB
_CRC_BYTES = 4


@dataclass(frozen=True, slots=True)
class UnfinishedJob:
    group: GroupId
    inputs: frozenset[str]
    """The paths of the job's input files in the group's directory."""
    deaths: int

    def is_continued_by(self, group: GroupId, inputs: frozenset[str]) -> bool:
        """Tell whether a job with these `inputs` counts as another attempt at this job, because they share a file.

        The inputs need not be equal, because after a restart a compaction often includes one more flushed file.
        """
        return group == self.group and not inputs.isdisjoint(self.inputs)


def load_unfinished_jobs(disk: Disk, path: str) -> list[UnfinishedJob]:
    """Read the records of unfinished jobs. A missing or damaged file gives an empty list."""
    try:
        return _decoded(disk.read(path, 0, _FILE_MAX_BYTES)) if disk.exists(path) else []
    except (StorageFailure, ValueError, TypeError, OverflowError) as damage:
        log.warning("unfinished_jobs_not_read", path=path, reason=str(damage))
        return []


def save_unfinished_jobs(disk: Disk, path: str, jobs: Sequence[UnfinishedJob]) -> None:
    """Replace the stored records of unfinished jobs, or remove the file if there are none.

    A `StorageFailure` is only logged.
    """
    try:
        if jobs:
            disk.write_durably(path, _encoded(jobs))
        else:
            disk.remove(path)
    except StorageFailure as failure:
        # If the disk is broken, the next write of the log stops the node.
        log.warning("unfinished_jobs_not_saved", path=path, reason=str(failure))


def _encoded(jobs: Sequence[UnfinishedJob]) -> bytes:
    body = json.dumps([[job.group, sorted(job.inputs), job.deaths] for job in jobs]).encode()
    return _crc_of(body) + body


def _decoded(data: bytes) -> list[UnfinishedJob]:
    body = data[_CRC_BYTES:]
    if data[:_CRC_BYTES] != _crc_of(body):
        raise ValueError("its checksum is wrong")
    return [
        UnfinishedJob(GroupId(int(group)), frozenset(map(str, inputs)), int(deaths))
        for group, inputs, deaths in json.loads(body)
    ]


def _crc_of(body: bytes) -> bytes:
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "little")
